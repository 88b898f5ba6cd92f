use std::time::Duration;

use lock_config::Schemes;
use lock_core::FencingToken;
use lock_core::migration::offset_between;

use crate::args::TokenOffsetArgs;
use crate::exit::{Failure, Status};
use crate::output::print;
use crate::service::{CLOSE_WITHIN, Service};

/// The trial lock, and how long to wait if somebody else has just taken it.
const NAME: &str = "lockctl/token-offset";
const PATIENCE: Duration = Duration::from_secs(10);

/// Prints the `token_offset` with which fencing tokens go on rising when locks move from one service to another.
pub(crate) async fn token_offset(args: &TokenOffsetArgs, schemes: &Schemes) -> Result<Status, Failure> {
    let old = token(&Service::find(&args.service)?, schemes).await?;
    let new = token(&Service::at(&args.to), schemes).await?;
    let offset = offset_between(old, new)?;
    print(&format!("{offset}\n"))?;
    Ok(Status::DONE)
}

/// The token of the next lock.
async fn token(service: &Service, schemes: &Schemes) -> Result<FencingToken, Failure> {
    let locks = service.connect(schemes).await?;
    let token = locks.lock(NAME).wait(PATIENCE).acquire().await.map(|guard| guard.token());
    // That gives the lock back too.
    locks.close(CLOSE_WITHIN).await;
    Ok(token?)
}
