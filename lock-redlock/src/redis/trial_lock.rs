//! The preflight check that one server can acquire, extend and release a lock.
use std::sync::Arc;
use std::time::Duration;

use lock_core::{Claim, Error, ErrorKind, Mode, Result};
use lock_redis::parts::{Connection, Keys};

use super::scripts;
use crate::instance::{Answer, NO_PROPOSAL, NO_STAMP, Request};
use crate::micros::wall_micros;
use crate::rules::{Action, Grant};

/// How long the fence is kept after the release. This can be very short, because the name of a trial lock is never used
/// again.
const RETENTION: Duration = Duration::from_millis(1);

pub(super) async fn run(connection: &Arc<Connection>, keys: &Keys, claim: &Claim) -> Result<()> {
    let mut grant = Grant { owner: claim.owner, token: wall_micros() };
    let mut response = send(connection, keys, claim, Action::Acquire(grant)).await?;
    if let Answer::OffTime(server_time) = response {
        grant.token = server_time;
        response = send(connection, keys, claim, Action::Acquire(grant)).await?;
    }
    require_accepted(response)?;

    // Double the TTL. With the same TTL, the script might skip its write, which would then go untested.
    let mut longer = claim.clone();
    longer.ttl *= 2;
    require_accepted(send(connection, keys, &longer, Action::Extend(grant)).await?)?;
    require_accepted(send(connection, keys, &longer, Action::End(grant)).await?)
}

async fn send(connection: &Arc<Connection>, keys: &Keys, claim: &Claim, action: Action) -> Result<Answer> {
    let request = Request::new(claim, action);
    match claim.mode {
        Mode::Shared => scripts::run_shared(connection, keys, &request, NO_STAMP, RETENTION).await,
        _ => scripts::run(connection, keys, &request, NO_PROPOSAL, RETENTION).await,
    }
}

fn require_accepted(response: Answer) -> Result<()> {
    match response {
        Answer::Yes(_) => Ok(()),
        // For example, another program may have deleted all keys.
        _ => Err(Error::new(ErrorKind::Unavailable, "a test lock disappeared immediately after it was acquired")),
    }
}
