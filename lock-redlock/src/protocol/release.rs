//! Releases or force-releases a grant on all servers.
use lock_core::{Claim, FencingToken, LockName, Mode, Release, Result};

use super::restore::Restores;
use super::token_generator::TokenGenerator;
use crate::broadcast::Servers;
use crate::error::no_quorum;
use crate::inspect;
use crate::instance::{Instance, NO_PROPOSAL};
use crate::rules::{Action, Grant};

pub(crate) async fn release<I: Instance>(
    servers: &Servers<I>,
    restores: &Restores,
    tokens: &TokenGenerator,
    claim: &Claim,
) -> Result<Release> {
    restores.stop(claim.owner);

    let mut proposed = NO_PROPOSAL;
    if claim.unsure || claim.token.is_none() {
        // If a call got no response, its proposals may still be in flight.
        proposed = tokens.highest_token();
    }
    if claim.mode == Mode::Shared {
        // A reader's restores may be in flight too.
        proposed = proposed.max(tokens.highest_stamp());
    }
    let token = claim.token.map_or(0, FencingToken::as_u64);
    send(servers, claim, Action::End(Grant { owner: claim.owner, token }), proposed).await
}

pub(crate) async fn force_release<I: Instance>(
    servers: &Servers<I>,
    name: &LockName,
    only: Option<FencingToken>,
) -> Result<Release> {
    let mut claim = Claim::new(name.clone(), servers.max_ttl);
    if let Some(token) = only {
        let holders = inspect::holders(servers, name).await?;
        claim.mode = holders.first().map_or(Mode::Exclusive, |holder| holder.mode);
        // A force-release blocks all restores up to its token. With a token that was never granted, it would block the
        // restores of the current holders, so it is not sent in that case.
        let is_not_held = match claim.mode {
            Mode::Shared => holders.iter().all(|reader| reader.token.is_some_and(|other| other != token)),
            _ => inspect::is_held_below(servers, name, token).await,
        };
        if is_not_held {
            return Ok(Release::NotHeld);
        }
    }
    send(servers, &claim, Action::TakeAway(only.map(FencingToken::as_u64)), NO_PROPOSAL).await
}

async fn send<I: Instance>(servers: &Servers<I>, claim: &Claim, action: Action, proposed: u64) -> Result<Release> {
    // Wait until a quorum has released the lock, so that the next claim can acquire it. If no quorum responds, any
    // majority is enough to report the lock as released.
    let is_enough = |responses: &[_]| {
        let tally = servers.tally(responses);
        tally.has_quorum() || tally.is_rejected()
    };
    let no_known_vote = |_| None;
    let responses = servers.broadcast_release(claim, action, proposed, no_known_vote, is_enough).await;

    let tally = servers.tally(&responses);
    if tally.has_quorum() || tally.is_accepted_by_majority() {
        return Ok(Release::Released);
    }
    if tally.is_rejected() { Ok(Release::NotHeld) } else { Err(no_quorum(servers, &responses)) }
}
