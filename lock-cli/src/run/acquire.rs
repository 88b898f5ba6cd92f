//! Acquires the target of `lockctl run`, and detects a nested run that would deadlock.
use std::time::Duration;

use lock_core::ErrorKind;
use rustix::process::Signal;

use crate::exit::{Failure, Status, is_quiet, warn};
use crate::run::args::RunArgs;
use crate::run::command::environment::enclosing_owners;
use crate::run::held_locks::Held;
use crate::run::target::Target;
use crate::run::verbose::report_wait;
use crate::run::wait_notices::{FIRST_NOTICE, report_long_wait};
use crate::signals::Signals;

/// The outcome of an acquisition: the held locks, or the reason why the command is not run.
pub(crate) enum Acquired {
    Held(Held),
    /// A periodic job skips this run.
    Skipped,
    Interrupted(Signal),
}

/// How a command waits for its target.
#[derive(Clone, Copy)]
pub(crate) struct Waiting {
    pub(crate) nonblock: bool,
    pub(crate) wait: Option<Duration>,
    /// Whether the failure for contention names the holder. That costs a request, which is wasted if the message is not
    /// printed.
    pub(crate) names_holder: bool,
}

/// Acquires the target. Waits for as long as the arguments allow, unless a signal arrives.
///
/// If a signal interrupts a request, the client cleans up when the caller closes it.
pub(crate) async fn acquire(args: &RunArgs, target: &Target, signals: &mut Signals) -> Result<Acquired, Failure> {
    let names_holder = args.verbose || (!is_quiet() && !args.contention_is_success());
    let waiting = Waiting { nonblock: args.nonblock, wait: args.wait, names_holder };
    let acquisition = async {
        let Some(held) = wait_for(target, waiting).await? else { return Ok(Acquired::Skipped) };
        match target.periodic_run() {
            Some(run) if args.record_on_success => run.check_writable(held.first()).await?,
            Some(run) => run.record_start(held.first()).await?,
            None => {}
        }
        if target.periodic_run().is_some_and(|run| !run.may_start(warn)) {
            return Ok(Acquired::Skipped);
        }
        Ok(Acquired::Held(held))
    };
    tokio::select! {
        biased;
        acquired = acquisition => acquired,
        signal = signals.next_terminating() => Ok(Acquired::Interrupted(signal)),
    }
}

/// Acquires the target, or fails on contention, and reports a long wait. Returns `None` if a periodic job is to be
/// skipped.
pub(crate) async fn wait_for(target: &Target, waiting: Waiting) -> Result<Option<Held>, Failure> {
    // With `-n` or a short wait, only a transient error can cause a long delay. That is not reported, because any
    // output would make cron send mail.
    let may_wait_long = !waiting.nonblock && waiting.wait.is_none_or(|wait| wait > FIRST_NOTICE);
    tokio::select! {
        biased;
        held = request(target, waiting) => held,
        never = report_long_wait(target), if may_wait_long => match never {},
        never = report_wait(target) => match never {},
    }
}

async fn request(target: &Target, waiting: Waiting) -> Result<Option<Held>, Failure> {
    if let Some(held) = acquire_nested(target).await? {
        return Ok(Some(held));
    }
    let result = if waiting.nonblock { target.try_acquire().await } else { target.acquire().await };
    match result {
        Ok(Some(held)) => return Ok(Some(held)),
        Ok(None) if target.periodic_run().is_some() => return Ok(None),
        Err(error) if error.kind() != ErrorKind::Timeout => return Err(error.into()),
        Ok(None) | Err(_) => {}
    }
    Err(Failure::new(Status::CONTENDED, target.contention_message(waiting.names_holder).await))
}

/// Handles the case that an enclosing `lockctl run` holds the target. Returns `None` if no enclosing run holds it.
///
/// The enclosing run cannot release its lock before this run exits, so waiting could deadlock. If both runs are
/// readers, this makes a single attempt. Otherwise it fails immediately.
async fn acquire_nested(target: &Target) -> Result<Option<Held>, Failure> {
    let Some(owners) = enclosing_owners() else { return Ok(None) };
    let Some((held, mode)) = target.held_by(&owners).await else { return Ok(None) };
    let enclosing = format!("an enclosing lockctl run already holds {held}");
    let message = if target.conflicts_with(mode) {
        format!("{enclosing}, so waiting would deadlock; remove the nested call, or use a different lock name")
    } else if let Some(acquired) = target.try_acquire().await? {
        return Ok(Some(acquired));
    } else {
        format!("{enclosing}, so waiting could deadlock behind a writer; remove that lock from the nested call")
    };
    Err(Failure::new(Status::CONTENDED, message))
}
