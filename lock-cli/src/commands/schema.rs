use lock_config::Schemes;

use crate::exit::{Failure, Status};
use crate::output::print;
use crate::service::{Service, ServiceArgs};

/// Print the SQL that prepares a PostgreSQL or MySQL database
///
/// A client creates its tables on first use. If its role may not, apply this SQL as an administrator. The SQL also
/// grants the role the permissions to use locks. This command does not connect to the database. On MySQL, a role
/// is `USER` or `USER@HOST`.
#[derive(clap::Args, Debug)]
pub(crate) struct SchemaArgs {
    /// Role that gets the permissions [default: the URL's user]
    #[arg(long)]
    role: Option<String>,

    #[command(flatten)]
    service: ServiceArgs,
}

/// Prints the SQL that prepares a database for locks. It does not connect.
pub(crate) fn schema(args: &SchemaArgs, schemes: &Schemes) -> Result<Status, Failure> {
    let service = Service::find(&args.service)?;
    let url = service.validated_url(schemes)?.clone().without_option("op_timeout").without_option("connect_timeout");
    let role = args.role.as_deref();
    let sql = match url.scheme() {
        #[cfg(feature = "mysql")]
        "mysql" | "mariadb" => lock_mysql::MySqlConfig::from_url(&url)?.schema_sql(role),
        #[cfg(feature = "postgres")]
        "postgres" | "postgresql" => lock_postgres::PostgresConfig::from_url(&url)?.schema_sql(role),
        scheme => {
            let message = format!("{scheme} has no schema to create; set --url to a postgres:// or mysql:// URL");
            return Err(Failure::new(Status::USAGE, message));
        }
    };
    print(&sql)?;
    Ok(Status::DONE)
}
