//! Checks a new role's permissions, before that role replaces one that works.
use std::time::Duration;

use lock_core::{Error, ErrorKind, Result};
use tokio_postgres::types::Type;

use crate::connection::Connection;
use crate::error::column;
use crate::schema::Schema;
use crate::statement::Statement;

/// Selects the permissions that locks need and that the role lacks. The query itself needs no permission.
const MISSING: &str = "
    SELECT missing FROM pg_namespace AS n, LATERAL (
        SELECT 'USAGE on the schema' WHERE NOT has_schema_privilege(n.oid, 'USAGE')
        UNION ALL SELECT privilege || ' on ' || relname
        FROM pg_class AS c, unnest(ARRAY['SELECT', 'INSERT', 'UPDATE', 'DELETE']) AS privilege
        WHERE relnamespace = n.oid AND relname IN ('lock_claims', 'lock_stripes')
            AND NOT has_table_privilege(c.oid, privilege)
        UNION ALL SELECT 'EXECUTE on ' || proname FROM pg_proc AS p
        WHERE pronamespace = n.oid AND starts_with(proname, 'lock_') AND NOT has_function_privilege(p.oid, 'EXECUTE')
    ) AS permissions (missing) WHERE nspname = $1";

/// Fails if the role lacks a permission on the lock objects that exist in `schema`.
pub(crate) async fn check(connection: &mut Connection, schema: &Schema, limit: Duration) -> Result<()> {
    let statement = Statement::select(MISSING).bind(schema.name().to_owned(), Type::TEXT);
    let rows = connection.execute(&statement, limit).await?;
    if rows.is_empty() {
        return Ok(());
    }
    let missing: &str = column(rows.first(), 0)?;
    Err(Error::new(ErrorKind::Denied, format!("the new role cannot use the locks in {schema}: it lacks {missing}")))
}
