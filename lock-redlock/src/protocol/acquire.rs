//! Proposes tokens until a quorum grants one, and withdraws the proposals if none does.
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures_util::future::join_all;
use lock_core::{Attempt, Claim, Error, ErrorKind, FencingToken, Grant, Mode, Result};
use tokio::time::{Instant, sleep};

use crate::RedlockBackend;
use crate::broadcast::responses::Answered;
use crate::instance::{Answer, Instance, Vote};
use crate::majority::Poll;
use crate::protocol::writer_intent::has_intent;
use crate::rules::{self, Action};

/// The maximum number of proposals in one call. A rejected token or a split vote causes a retry.
const TRIES: u32 = 6;

/// The same for a reader, which must not fail merely because other readers have higher tokens.
const READER_TRIES: u32 = 16;

/// The longest backoff after the first split vote; it doubles with each. It is a few round trips within a data centre.
const SPLIT_BACKOFF: Duration = Duration::from_millis(2);

impl<I: Instance> RedlockBackend<I> {
    /// Sets `has_readers` if any server reports readers.
    pub(crate) async fn acquire(&self, claim: &Claim, has_readers: &mut bool) -> Result<Attempt> {
        let attempt = self.try_to_acquire(claim, has_readers).await;
        self.lacks_servers.store(attempt.is_err(), Ordering::Relaxed);
        attempt
    }

    async fn try_to_acquire(&self, claim: &Claim, has_readers: &mut bool) -> Result<Attempt> {
        let above = claim.above.map_or(0, FencingToken::as_u64);
        let next_token = |fence: u64| self.tokens.next(claim.owner, above.max(fence).max(self.token_floor()));
        // A retry finds its earlier grant by the token.
        let granted = claim.token.map(FencingToken::as_u64);
        let mut token = granted.unwrap_or_else(|| next_token(0));
        let is_usable = |poll: Poll<'_>| poll.is_carried() || poll.wants_another_token() || poll.contention().is_some();
        let mut fence = 0;
        let mut failed = Vec::new();
        let mut backoff = SPLIT_BACKOFF;
        let is_reader = claim.mode == Mode::Shared;
        let tries = if is_reader { READER_TRIES } else { TRIES };
        for try_number in 1..=tries {
            let sent = Instant::now();
            let proposal = rules::Grant { owner: claim.owner, token };
            let (votes, gate) = self.vote(claim, Action::Acquire(proposal), is_usable).await;
            let poll = self.poll(&votes);
            // The floor of a restarted server is known only after its first vote.
            if poll.is_carried() && (granted == Some(token) || token > self.token_floor()) {
                self.restores.start(claim.owner, gate);
                return Ok(Attempt::Granted(Grant::new(FencingToken::new(token)?, self.without_drift(poll.left()))));
            }
            *has_readers |= poll.has_readers();
            let better_time = poll.servers_time().or_else(|| poll.compromise(token));
            if let Some(time) = better_time {
                self.tokens.follow(time);
            }
            // Withdrawing a token that is outside the window would only raise the fence out of reach.
            if poll.servers_time().is_none() || poll.yes().yes > 0 {
                failed.push((proposal, votes.clone()));
            }
            // A fence that has led outside the window was that of a minority.
            fence = if poll.servers_time().is_some() { 0 } else { fence.max(poll.fence()) };
            // Readers that come and go, or are refused, raise the fence faster than a distant client can follow.
            if try_number > 1 && fence >= token && (is_reader || has_intent(claim.place.as_ref())) {
                fence = self.tokens.ahead_of(fence, sent.elapsed());
            }
            if try_number == tries || !(poll.is_carried() || poll.wants_another_token() || better_time.is_some()) {
                join_all(failed.drain(..).map(|(proposal, votes)| self.withdraw(claim, proposal, votes))).await;
                let contention = poll.contention().ok_or_else(|| self.unavailable(&votes))?;
                if is_reader && poll.wants_another_token() {
                    let message = format!("other clients proposed higher fencing tokens {tries} times in a row; retry");
                    return Err(Error::new(ErrorKind::Unavailable, message));
                }
                if try_number >= TRIES || !poll.is_split() {
                    return Ok(Attempt::Contended(contention));
                }
                sleep(backoff.mul_f64(fastrand::f64())).await;
                backoff *= 2;
            }
            token = next_token(fence);
        }
        unreachable!("the last try returns")
    }

    /// Returns an upper bound for the tokens that all servers have forgotten.
    ///
    /// A majority granted each of them, so the median floor is high enough, and a minority cannot raise it.
    fn token_floor(&self) -> u64 {
        let mut floors: Vec<u64> = self.members().map(|member| member.instance.token_floor()).collect();
        floors.sort_unstable();
        floors.get(floors.len() / 2).copied().unwrap_or(0)
    }

    /// Removes a failed proposal from all servers, and waits for those that accepted it.
    async fn withdraw(&self, claim: &Claim, proposal: rules::Grant, votes: Vec<Answered<Vote>>) {
        self.tokens.retire(proposal);
        let accepted = |vote: &Answered<Vote>| matches!(vote, Some(Ok(Vote { answer: Answer::Yes(_), .. })));
        let enough =
            |ended: &[Answered<Vote>]| votes.iter().zip(ended).all(|(vote, end)| !accepted(vote) || end.is_some());
        self.end(claim, Action::Withdraw(proposal), 0, enough).await;
    }
}
