//! `lockctl token-offset`.
use std::time::Duration;

use lock_config::Schemes;
use lock_core::FencingToken;
use lock_core::unstable::migration::offset_between;

use crate::exit::{Failure, Status};
use crate::output::print;
use crate::service::{CLOSE_TIMEOUT, Service, ServiceArgs};

/// The lock that is acquired to read a fencing token.
const NAME: &str = "lockctl/token-offset";

/// How long to wait if another client holds that lock.
const ACQUIRE_TIMEOUT: Duration = Duration::from_secs(10);

const TOKEN_OFFSET_EXAMPLE: &str = "\
Example:
  lockctl token-offset --url redis://old --to etcd://new
The offset has a margin of 10^12 tokens. If the old service's tokens are
microseconds, as on Redis, Redlock, PostgreSQL, MySQL, S3 and some GKE clusters,
it is valid for only about 11 days.";

/// Compute the token_offset for a migration with downtime
///
/// Set the printed number as token_offset in the configuration of the new service. Its fencing tokens are then greater
/// than every token that the old service has issued, with a margin of 10^12 tokens for those that it issues during the
/// migration. If the old service's tokens are timestamps in microseconds, the offset is valid for only about 11 days.
/// Finish the migration within that time, or compute a new offset before you switch.
///
/// There is no mutual exclusion between the two services: stop every client of the old service before you start the
/// first client of the new one. To keep the clients running, use `lockctl migrate` instead.
///
/// The old service is selected by --url, --config or the environment. If it has a token_offset itself, use --config, so
/// that the new offset includes it. This command briefly acquires a lock on each service to read its current token.
#[derive(clap::Args, Debug)]
#[command(after_help = TOKEN_OFFSET_EXAMPLE)]
pub(crate) struct TokenOffsetArgs {
    /// URL of the new service
    #[arg(long, value_name = "URL")]
    to: String,

    #[command(flatten)]
    service: ServiceArgs,
}

/// Prints the `token_offset` with which fencing tokens keep increasing when locks move from one service to another.
pub(crate) async fn token_offset(args: &TokenOffsetArgs, schemes: &Schemes) -> Result<Status, Failure> {
    let service = Service::find(&args.service, schemes)?;
    let old = next_token(&service, schemes).await?;
    let new = next_token(&service.with_url(&args.to), schemes).await?;
    let offset = offset_between(old, new)?;
    print(&format!("{offset}\n"))?;
    Ok(Status::DONE)
}

/// Acquires a lock, and returns its fencing token.
async fn next_token(service: &Service, schemes: &Schemes) -> Result<FencingToken, Failure> {
    let locks = service.connect(schemes).await?;
    let token = locks.lock(NAME).wait(ACQUIRE_TIMEOUT).acquire().await.map(|guard| guard.token());
    // Closing also releases the lock.
    locks.close(CLOSE_TIMEOUT).await;
    Ok(token?)
}
