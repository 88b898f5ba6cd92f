//! Extends a grant on a quorum of the servers.
use lock_core::{Claim, Extension, FencingToken, Result};

use super::restore::Restores;
use crate::broadcast::Servers;
use crate::error::no_quorum;
use crate::instance::Instance;
use crate::rules::{Action, Grant};

pub(crate) async fn extend<I: Instance>(servers: &Servers<I>, restores: &Restores, claim: &Claim) -> Result<Extension> {
    let Some(token) = claim.token.map(FencingToken::as_u64) else { return Ok(Extension::Lost) };
    let action = Action::Extend(Grant { owner: claim.owner, token });
    let (responses, gate) = restores.broadcast_and_prepare(servers, claim, action, |tally| tally.has_quorum()).await;
    let tally = servers.tally(&responses);

    // A plain majority, which may include recently restarted servers, is enough to start the restores. Once they have
    // copied the grant to all servers, a retry of the extension gets a quorum by unanimous vote.
    if tally.is_accepted_by_majority() {
        restores.start(claim.owner, gate);
    }
    if tally.has_quorum() {
        let ttl = tally.safe_ttl();
        return match &claim.place {
            Some(place) => Ok(Extension::extended_at(ttl, place.clone())),
            None => Ok(Extension::extended(ttl)),
        };
    }
    if tally.is_rejected() { Ok(Extension::Lost) } else { Err(no_quorum(servers, &responses)) }
}
