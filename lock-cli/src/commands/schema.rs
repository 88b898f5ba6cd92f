//! `lockctl schema`.
use lock_config::Schemes;
use lock_core::unstable::without_client_options;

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
    let service = Service::find(&args.service, schemes)?;
    let url = without_client_options(service.validated_url(schemes)?);
    let Some(schema_sql) = service.properties[0].schema_sql else {
        let message = format!("{} has no schema to create; set --url to the URL of a SQL database", url.scheme());
        return Err(Failure::new(Status::USAGE, message));
    };
    print(&schema_sql(&url, args.role.as_deref())?)?;
    Ok(Status::DONE)
}
