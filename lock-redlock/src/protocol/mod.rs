mod acquire;
mod queue;
pub(crate) mod restore;
pub(crate) mod token_generator;
pub(crate) mod writer_intent;

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::Either;
use lock_core::{Claim, Error, Extension, FencingToken, LockName, Mode, Release, Result};
use tokio::time::timeout;

use crate::broadcast::release_retry::Member;
use crate::broadcast::responses::{Answered, UnderWay};
use crate::instance::{Answer, Instance, Request, Vote};
use crate::majority::{Poll, majority};
use crate::protocol::restore::{Restore, RestoreGate};
use crate::rules::{self, Action};
use crate::{RedlockBackend, inspect};

/// How long a client that is closed waits for the servers that its last calls did not wait for.
const FAREWELL: Duration = Duration::from_millis(100);

pub(crate) async fn extend<I: Instance>(redlock: &RedlockBackend<I>, claim: &Claim) -> Result<Extension> {
    let Some(token) = claim.token.map(FencingToken::as_u64) else { return Ok(Extension::Lost) };
    let action = Action::Extend(rules::Grant { owner: claim.owner, token });
    let (answered, gate) = redlock.vote(claim, action, |poll| poll.is_carried()).await;
    let poll = redlock.poll(&answered);
    // Recently restarted servers count here. Once the grant is back on all servers, a retry succeeds unanimously.
    if poll.yes().yes >= redlock.majority() {
        redlock.restores.start(claim.owner, gate);
    }
    if poll.is_carried() {
        let ttl = redlock.without_drift(poll.left());
        return Ok(claim.place.clone().map_or(Extension::extended(ttl), |place| Extension::extended_at(ttl, place)));
    }
    if poll.is_refused() { Ok(Extension::Lost) } else { Err(redlock.unavailable(&answered)) }
}

pub(crate) async fn release<I: Instance>(redlock: &RedlockBackend<I>, claim: &Claim) -> Result<Release> {
    redlock.restores.stop(claim.owner);
    // If a call got no answer, its proposals may still be on their way.
    let proposed = if claim.unsure || claim.token.is_none() { redlock.tokens.newest() } else { 0 };
    let proposed = if claim.mode == Mode::Shared { proposed.max(redlock.tokens.newest_stamp()) } else { proposed };
    let token = claim.token.map_or(0, FencingToken::as_u64);
    let action = Action::End(rules::Grant { owner: claim.owner, token });
    let answered = redlock.end(claim, action, proposed, |answered| redlock.released(answered).is_some()).await;
    redlock.release_of(&answered)
}

pub(crate) async fn force_release<I: Instance>(
    redlock: &RedlockBackend<I>,
    name: &LockName,
    only: Option<FencingToken>,
) -> Result<Release> {
    let mut claim = Claim::new(name.clone(), redlock.longest_lease);
    if let Some(token) = only {
        let holders = inspect::holders(redlock, name).await?;
        claim.mode = holders.first().map_or(Mode::Exclusive, |holder| holder.mode);
        // Ending a token that was never granted would block the restores of the holders.
        let is_not_held = match claim.mode {
            Mode::Shared => holders.iter().all(|reader| reader.token.is_some_and(|other| other != token)),
            _ => inspect::is_held_below(redlock, name, token).await,
        };
        if is_not_held {
            return Ok(Release::NotHeld);
        }
    }
    let action = Action::TakeAway(only.map(FencingToken::as_u64));
    let answered = redlock.end(&claim, action, 0, |answered| redlock.released(answered).is_some()).await;
    redlock.release_of(&answered)
}

/// Waits for requests that are under way, but not for silent servers.
pub(crate) async fn close<I: Instance>(redlock: &RedlockBackend<I>) {
    redlock.restores.stop_all();
    redlock.background.close();
    // At servers that are not told in time, grants end by their ttl.
    let _ = timeout(FAREWELL, redlock.background.wait()).await;
    redlock.members.iter().for_each(|member| member.instance.close());
}

impl<I: Instance> RedlockBackend<I> {
    pub(crate) fn members(&self) -> impl Iterator<Item = &Member<I>> {
        self.members.iter().map(|member| &**member)
    }

    pub(crate) fn majority(&self) -> usize {
        majority(self.members.len())
    }

    pub(crate) fn can_share(&self) -> bool {
        self.members().all(|member| member.instance.can_share())
    }

    /// Returns whether too few servers are connected for a majority.
    pub(crate) fn lacks_connections(&self) -> bool {
        self.members().filter(|member| !member.instance.needs_connection()).take(self.majority()).count()
            < self.majority()
    }

    /// Returns the timeout for a request to all servers that starts now.
    pub(crate) fn request_timeout(&self) -> Duration {
        let timeouts = self.timeouts.get();
        timeouts.request_timeout() + if self.lacks_connections() { timeouts.connect_timeout } else { Duration::ZERO }
    }

    /// Asks all servers at once, until there are enough answers.
    pub(crate) async fn ask<T, F>(
        &self,
        ask: impl Fn(Arc<Member<I>>) -> F,
        enough: impl Fn(&[Answered<T>]) -> bool,
        is_usable: impl Fn(&[Answered<T>]) -> bool,
    ) -> Vec<Answered<T>>
    where
        T: Send + 'static,
        F: Future<Output = Result<T>> + Send + 'static,
    {
        let answers = self.members.iter().enumerate().map(|(number, member)| {
            let (answer, member) = (ask(Arc::clone(member)), Arc::clone(member));
            async move {
                let answer = answer.await;
                if answer.is_ok() {
                    member.set_late(false);
                }
                (number, answer)
            }
        });
        UnderWay::new(answers, &self.background).gather(&self.members, self.request_timeout(), enough, is_usable).await
    }

    pub(crate) fn poll<'a>(&self, answered: &'a [Answered<Vote>]) -> Poll<'a> {
        Poll { answered, longest_lease: self.longest_lease }
    }

    pub(crate) fn unavailable(&self, answered: &[Answered<Vote>]) -> Error {
        let names = self.members.iter().map(|member| member.instance.to_string()).collect::<Vec<_>>();
        self.poll(answered).unavailable(&names)
    }

    /// Sends an acquire or an extension. The servers that reject it get a restore if the caller opens the gate.
    pub(crate) async fn vote(
        &self,
        claim: &Claim,
        action: Action,
        is_usable: impl Fn(Poll<'_>) -> bool,
    ) -> (Vec<Answered<Vote>>, RestoreGate) {
        let request = Request::new(claim, action);
        let is_reader = claim.mode == Mode::Shared;
        let (restore, gate) = Restore::new(Arc::clone(&request), is_reader.then(|| Arc::clone(&self.tokens)));
        let ask = |member: Arc<Member<I>>| {
            let (instance, request) = (Arc::clone(&member.instance), Arc::clone(&request));
            // Boxed to keep the future of a writer's request small.
            let vote = if is_reader {
                Either::Left(Box::pin(instance.ask_shared(request, 0)))
            } else {
                Either::Right(instance.ask(request))
            };
            let restore = restore.clone();
            let background = self.background.clone();
            async move {
                let vote = vote.await?;
                if !matches!(vote.answer, Answer::Yes(_)) {
                    background.spawn(restore.run(Arc::clone(&member.instance), vote.answer.clone()));
                }
                Ok(vote)
            }
        };
        (self.ask(ask, |votes| self.poll(votes).is_decided(), |votes| is_usable(self.poll(votes))).await, gate)
    }

    /// How much of a lease is certainly left, even if the servers' clocks run fast.
    pub(crate) fn without_drift(&self, left: Duration) -> Duration {
        left.saturating_sub(left.mul_f64(self.drift))
    }

    /// Ends something at every server, sooner or later.
    pub(crate) async fn end(
        &self,
        claim: &Claim,
        action: Action,
        proposed: u64,
        enough: impl Fn(&[Answered<Vote>]) -> bool,
    ) -> Vec<Answered<Vote>> {
        let request = Request::new(claim, action);
        self.ask(|member| member.end(claim.mode, Arc::clone(&request), proposed), enough, |_| true).await
    }

    /// Whether a majority had the lock and no longer has it. `None` until enough have answered for the next claim to
    /// get it.
    fn released(&self, answered: &[Answered<Vote>]) -> Option<Release> {
        let ended = self.poll(answered);
        if ended.is_carried() {
            Some(Release::Released)
        } else if ended.is_refused() {
            Some(Release::NotHeld)
        } else {
            None
        }
    }

    /// The same, once all waiting is over.
    fn release_of(&self, answered: &[Answered<Vote>]) -> Result<Release> {
        let has_ended = self.poll(answered).yes().yes >= self.majority();
        let released = if has_ended { Some(Release::Released) } else { self.released(answered) };
        released.ok_or_else(|| self.unavailable(answered))
    }
}
