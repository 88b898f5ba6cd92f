use lock_config::Schemes;
use lock_postgres::PostgresConfig;

use crate::args::SchemaArgs;
use crate::exit::{Failure, Status};
use crate::output::print;
use crate::service::Service;

/// Prints the SQL that prepares a PostgreSQL database for locks. It does not connect.
pub(crate) fn schema(args: &SchemaArgs, schemes: &Schemes) -> Result<Status, Failure> {
    let service = Service::find(&args.service)?;
    let url = service.validated_url(schemes)?;
    if !matches!(url.scheme(), "postgres" | "postgresql") {
        let message = format!("{} has no schema to create; set --url to a postgres:// URL", url.scheme());
        return Err(Failure::new(Status::USAGE, message));
    }
    let config = PostgresConfig::from_url(&url.clone().without_option("op_timeout"))?;
    print(&config.schema_sql(args.role.as_deref()))?;
    Ok(Status::DONE)
}
