//! Proposes tokens until a quorum grants one, and withdraws the proposals if none does.
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};

use futures_util::future::join_all;
use lock_core::{Attempt, Claim, Error, ErrorKind, FencingToken, Grant, Mode, Result};
use tokio::time::{Instant, sleep};

use super::collisions::Collisions;
use super::restore::Restores;
use super::token_generator::TokenGenerator;
use super::writer_intent::has_intent;
use crate::broadcast::Servers;
use crate::broadcast::responses::Response;
use crate::broadcast::tally::Tally;
use crate::error::no_quorum;
use crate::instance::{Answer, Instance, Vote};
use crate::rules::{self, Action};

/// The maximum number of proposals in one call. A rejected token or a split vote causes a retry.
const MAX_ROUNDS: u32 = 6;

/// The same for a reader, which must not fail merely because other readers have higher tokens.
const MAX_READER_ROUNDS: u32 = 16;

pub(crate) struct Acquirer<I> {
    servers: Arc<Servers<I>>,
    restores: Arc<Restores>,
    tokens: Arc<TokenGenerator>,
    lacks_quorum: AtomicBool,
    pub(crate) collisions: Collisions,
}

impl<I: Instance> Acquirer<I> {
    pub(crate) fn new(servers: Arc<Servers<I>>, restores: Arc<Restores>, tokens: Arc<TokenGenerator>) -> Self {
        Self { servers, restores, tokens, lacks_quorum: AtomicBool::new(false), collisions: Collisions::default() }
    }

    /// Returns whether the last acquire failed, which means that too few servers could vote.
    pub(crate) fn lacks_quorum(&self) -> bool {
        self.lacks_quorum.load(Ordering::Relaxed)
    }

    /// Tries to acquire the lock. Sets `has_readers` if any server reports readers.
    pub(crate) async fn acquire(&self, claim: &Claim, has_readers: &mut bool) -> Result<Attempt> {
        let attempt = self.propose(claim, has_readers).await;
        self.lacks_quorum.store(attempt.is_err(), Ordering::Relaxed);
        attempt
    }

    async fn propose(&self, claim: &Claim, has_readers: &mut bool) -> Result<Attempt> {
        let servers = &*self.servers;
        let above = claim.above.map_or(0, FencingToken::as_u64);
        let next_token = |fence: u64| self.tokens.next(claim.owner, above.max(fence).max(self.token_floor()));
        // A retry finds its earlier grant by the token.
        let granted = claim.token.map(FencingToken::as_u64);
        let mut token = granted.unwrap_or_else(|| next_token(0));
        let mut fence = 0;
        let mut failed = Vec::new();
        let mut backoff = None;
        let is_reader = claim.mode == Mode::Shared;
        let rounds = if is_reader { MAX_READER_ROUNDS } else { MAX_ROUNDS };
        for round in 1..=rounds {
            let sent = Instant::now();
            let proposal = rules::Grant { owner: claim.owner, token };
            // The call may then still wait for an unresponsive server, which says nothing about the round trip.
            let majority_responded = OnceLock::new();
            let is_usable = |tally: Tally<'_>| {
                majority_responded.get_or_init(Instant::now);
                tally.has_quorum() || tally.needs_another_token() || tally.contention().is_some()
            };
            let (votes, gate) =
                self.restores.vote_and_prepare(servers, claim, Action::Acquire(proposal), is_usable).await;
            let tally = servers.tally(&votes);
            // The floor of a restarted server is known only after its first vote.
            if tally.has_quorum() && (granted == Some(token) || token > self.token_floor()) {
                self.restores.start(claim.owner, gate);
                return Ok(Attempt::Granted(Grant::new(FencingToken::new(token)?, tally.safe_ttl())));
            }
            self.collisions.record_round_trip(*majority_responded.get_or_init(Instant::now) - sent);
            *has_readers |= tally.has_readers();
            let better_time = tally.server_time().or_else(|| tally.compromise_time(token));
            if let Some(time) = better_time {
                self.tokens.adjust_clock(time);
            }
            // Withdrawing a token that is outside the window would only raise the fence out of reach.
            if tally.server_time().is_none() || tally.accepted().yes > 0 {
                failed.push((proposal, votes.clone()));
            }
            // If exceeding a fence took the token outside the window, only a minority had that fence.
            fence = if tally.server_time().is_some() { 0 } else { fence.max(tally.fence()) };
            // Short-lived or rejected readers raise the fence faster than a distant client can follow.
            if round > 1 && fence >= token && (is_reader || has_intent(claim.place.as_ref())) {
                fence = self.tokens.ahead_of(fence, sent.elapsed());
            }
            if round == rounds || !(tally.has_quorum() || tally.needs_another_token() || better_time.is_some()) {
                join_all(failed.drain(..).map(|(proposal, votes)| self.withdraw(claim, proposal, votes))).await;
                let contention = tally.contention().ok_or_else(|| no_quorum(servers, &votes))?;
                if is_reader && tally.needs_another_token() {
                    let message =
                        format!("other clients proposed higher fencing tokens {rounds} times in a row; retry");
                    return Err(Error::new(ErrorKind::Unavailable, message));
                }
                if round >= MAX_ROUNDS || !tally.is_split() {
                    return Ok(Attempt::Contended(contention));
                }
                let backoff = backoff.get_or_insert_with(|| self.collisions.split_backoff());
                sleep(backoff.advance().mul_f64(fastrand::f64())).await;
            }
            token = next_token(fence);
        }
        unreachable!("the last round returns")
    }

    /// Returns an upper bound for the tokens that all servers have lost in restarts.
    ///
    /// A majority granted each of them, so the median floor is high enough, and a minority cannot raise it.
    fn token_floor(&self) -> u64 {
        let mut floors: Vec<u64> = self.servers.instances.iter().map(|server| server.token_floor()).collect();
        floors.sort_unstable();
        floors.get(floors.len() / 2).copied().unwrap_or(0)
    }

    /// Removes a failed proposal from the servers that may store it, and waits for those that accepted it.
    async fn withdraw(&self, claim: &Claim, proposal: rules::Grant, votes: Vec<Response<Vote>>) {
        self.tokens.record_withdrawal(proposal);
        let accepted = |vote: &Response<Vote>| matches!(vote, Some(Ok(Vote { answer: Answer::Yes(_), .. })));
        let is_enough = |responses: &[Response<Vote>]| {
            votes.iter().zip(responses).all(|(vote, response)| !accepted(vote) || response.is_some())
        };
        // An earlier request of an unsure claim can still arrive at a server that has rejected this one.
        let rejection = |index: usize| match &votes[index] {
            Some(Ok(vote)) if !claim.unsure && !matches!(vote.answer, Answer::Yes(_)) => Some(vote.clone()),
            _ => None,
        };
        self.servers.broadcast_release(claim, Action::Withdraw(proposal), 0, rejection, is_enough).await;
    }
}
