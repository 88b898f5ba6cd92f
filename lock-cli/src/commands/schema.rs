use lock_config::Schemes;
use lock_postgres::PostgresConfig;

use crate::exit::{Failure, Status};
use crate::output::print;
use crate::service::{Service, ServiceArgs};

/// Print the SQL that prepares a PostgreSQL database
///
/// A client creates its tables on first use. If its role may not, apply this SQL as an administrator. The SQL also
/// grants the role the permissions to use locks. This command does not connect to the database.
#[derive(clap::Args, Debug)]
pub(crate) struct SchemaArgs {
    /// Role that gets the permissions [default: the URL's user]
    #[arg(long)]
    role: Option<String>,

    #[command(flatten)]
    service: ServiceArgs,
}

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
