//! Creates the schema on first use.
use lock_core::{Error, ErrorKind, Result};
use tokio_postgres::Row;

use crate::error::{column, is_undefined};
use crate::schema::Schema;
use crate::session::Session;
use crate::statement::Statement;

/// Executes a statement that needs the schema. If the schema is missing, creates it and executes the statement again.
pub(crate) async fn execute_with_schema(session: &mut Session, schema: &Schema, call: &Statement) -> Result<Vec<Row>> {
    match session.execute(call).await {
        Err(error) if is_undefined(&error) => {}
        result => return result,
    }
    // If clients race, the catalog's unique indexes make the others wait for the winner's transaction, and then fail.
    // So an error counts only if the schema is still missing.
    let installed = install(session, schema).await;
    match session.execute(call).await {
        Err(error) if is_undefined(&error) => Err(installed.err().unwrap_or_else(|| incomplete(schema, &error))),
        result => result,
    }
}

async fn install(session: &mut Session, schema: &Schema) -> Result<()> {
    let found = session.execute(&schema.find()).await?;
    if found.is_empty() || !column::<bool>(found.first(), 0)? {
        let created = session.execute(&Statement::script(schema.definition(found.is_empty()))).await;
        return created.map(drop).map_err(|error| error.in_context(format_args!("cannot create the schema {schema}")));
    }
    let version = session.execute(&Statement::new(format!("SELECT {schema}.lock_schema_version()"))).await?;
    match column(version.first(), 0)? {
        Schema::VERSION if column(found.first(), 1)? => Ok(()),
        Schema::VERSION => {
            let added = session.execute(&Statement::script(schema.watermarks_definition())).await;
            added.map(drop).map_err(|error| cannot_add_watermarks(schema, &error))
        }
        other => {
            let message = format!("the schema {schema} has version {other}, which requires a newer client");
            Err(Error::new(ErrorKind::Unsupported, message))
        }
    }
}

/// The error has no source, because the general hint for a missing permission does not apply.
fn cannot_add_watermarks(schema: &Schema, error: &Error) -> Error {
    let fix = "as an administrator, apply the output of `lockctl schema` from the line `-- Watermarks` on";
    Error::new(error.kind(), format!("cannot add watermarks to the schema {schema}: {error}; {fix}"))
}

fn incomplete(schema: &Schema, error: &Error) -> Error {
    let fix = "create the missing objects as in the output of `lockctl schema`";
    Error::new(ErrorKind::Denied, format!("{error}; the schema {schema} is incomplete: {fix}"))
}
