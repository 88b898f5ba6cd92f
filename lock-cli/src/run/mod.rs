//! `lockctl run`: takes the lock, starts the command and follows it to its end.

mod acquire;
pub(crate) mod args;
mod command;
mod connect;
mod held_locks;
mod target;
mod terminal;
mod verbose;
mod wait_notices;

use std::io;
use std::time::Duration;

use lock_config::Schemes;
use lock_core::{Lock, LockClient, LossReason};
use rustix::process::Signal;
use tokio::time::timeout;

use crate::exit::{Failure, Status, be_quiet, be_verbose, log_step, say};
use crate::holder::describe;
use crate::metrics::{self, Connecting};
use crate::open_files;
use crate::platform;
use crate::run::acquire::{Acquired, acquire};
use crate::run::args::RunArgs;
use crate::run::command::{CommandRun, lost};
use crate::run::connect::connect;
use crate::run::target::Target;
use crate::run::terminal::Terminal;
use crate::run::verbose::Steps;
use crate::run::wait_notices::report_takeover;
use crate::service::{CLOSE_WITHIN, Service};
use crate::signals::{HANDED_ON, Signals};
use crate::watchdog::handle::Watchdog;
use crate::watchdog::messages::Job;

/// How long each request may take after a loss. The service is probably unavailable, and a supervisor is waiting to
/// restart the job.
const AFTER_LOSS: Duration = Duration::from_secs(1);

/// Runs a command under a lock, with a watchdog that was started before the command line was read.
pub(crate) async fn run(args: &RunArgs, schemes: &Schemes, command: io::Result<Watchdog>) -> Result<Status, Failure> {
    if args.quiet {
        be_quiet();
    } else if args.verbose {
        be_verbose();
    }
    platform::check()?;
    let mut command = command.map_err(|error| Failure::system("cannot start the watchdog", &error))?;
    let mut terminal = Terminal::open();
    let done = match Signals::catch(&HANDED_ON) {
        Ok(mut signals) => {
            let run = run_guarded(args, schemes, &mut command, &mut signals, &mut terminal);
            match &args.metrics_file {
                Some(path) => metrics::record(path, run).await,
                None => run.await,
            }
        }
        Err(error) => Err(Failure::system("cannot install signal handlers", &error)),
    };
    command.dismiss();
    match (done, args.conflict_exit_code) {
        (Ok(status), _) if status == Status::of_signal(Signal::INT.as_raw()) => {
            terminal.end_by_interrupt();
            Ok(status)
        }
        (Err(failure), Some(0)) if failure.status == Status::CONTENDED => {
            log_step(|| failure.message);
            Ok(Status::DONE)
        }
        (Err(failure), Some(wanted)) if failure.status == Status::CONTENDED => {
            Err(Failure { status: Status::wanted(wanted), ..failure })
        }
        (done, _) => done,
    }
}

async fn run_guarded(
    args: &RunArgs,
    schemes: &Schemes,
    command: &mut Watchdog,
    signals: &mut Signals,
    terminal: &mut Terminal,
) -> Result<Status, Failure> {
    let mut service = Service::find(&args.service, schemes)?;
    if let Some(delay) = args.takeover_delay {
        service = service.with_takeover_delay(delay);
    }
    // One client for all attempts to connect, so that each benefits from a slow DNS lookup of the one before.
    let locks = service.build(schemes, args.ttl, report_takeover)?;
    // Before connecting, so that the metrics file is complete even if that fails.
    let mut target = Target::new(&locks, args)?;
    log_step(|| format!("connecting to {}", service.address().unwrap_or_default()));
    let connecting = Connecting::begin(&args.name);
    let wait = args.wait.map(|wait| target.periodic_run().map_or(wait, |run| wait.min(run.remaining())));
    let connected = tokio::select! {
        biased;
        connected = connect(&service, &locks, wait, &connecting) => connected,
        signal = signals.next_ending() => return Ok(Status::of_signal(signal.as_raw())),
    };
    connecting.finish(connected.as_ref().err());
    if let Some(wait) = connected? {
        target = target.wait(wait);
    }
    let mut steps = Steps::start(&target);
    let done = run_locked(args, (&service, &locks, &target), command, signals, terminal, &mut steps).await;
    if command.must_keep_lock() {
        return done;
    }
    let is_lost = done.as_ref().is_err_and(|failure| failure.status == Status::LOST);
    let unreleased = locks.close(if is_lost { AFTER_LOSS } else { CLOSE_WITHIN }).await;
    if !is_lost {
        steps.released(&unreleased);
    }
    for name in unreleased {
        say(format_args!("the service may still have a claim on lock {name:?}; it will expire after its TTL"));
    }
    done
}

async fn run_locked(
    args: &RunArgs,
    (service, locks, target): (&Service, &LockClient, &Target),
    command: &mut Watchdog,
    signals: &mut Signals,
    terminal: &mut Terminal,
    steps: &mut Steps,
) -> Result<Status, Failure> {
    let held = match acquire(args, target, signals).await? {
        Acquired::Held(held) => held,
        Acquired::Skipped => {
            log_step(|| "skipping the command: this period is recorded or over, or the lock is held".to_owned());
            return Ok(args.conflict_exit_code.map_or(Status::DONE, Status::wanted));
        }
        Acquired::Interrupted(signal) => return Ok(Status::of_signal(signal.as_raw())),
    };
    steps.acquired(&held);
    let period = target.periodic_run().map(|run| ("LOCK_PERIOD", Some(run.start().to_string())));
    let variables = held.variables(args).into_iter().chain(period).chain(service.variables(locks));
    let variables = variables.map(|(name, value)| (name.to_owned(), value)).collect();
    let job =
        Job { command: args.command(), variables, linger: args.linger, open_files: open_files::inherited_limit() };
    let run_of_command = CommandRun::follow((command, &job), &held, signals, terminal).await;
    run_of_command.tell_of_the_rest();
    let loss_reason = run_of_command.loss_reason();
    let name = run_of_command.lost_lock.clone().unwrap_or_else(|| held.first_to_expire().0.name().clone());
    let (name, mut failure) = match run_of_command.verdict(&job.command, name.as_str()) {
        Err(failure) if command.must_keep_lock() => {
            std::mem::forget(held);
            return Err(failure);
        }
        Err(failure) if failure.status == Status::LOST => (name, failure),
        Err(failure) => return Err(failure),
        Ok(status) => {
            log_step(|| format!("the command ended with status {status}"));
            if let Some(run) = target.periodic_run().filter(|_| args.record_on_success && status == Status::DONE) {
                run.record_success(held.first()).await?;
            }
            match held.release().await {
                Some(gone) => (gone.clone(), lost(gone.as_str(), LossReason::Gone)),
                None => return Ok(status),
            }
        }
    };
    let guard = held.into_guard(&name);
    if guard.last_failure().is_none() {
        failure = with_next_holder(failure, &target.lock(&name), &guard.owner().to_string()).await;
    }
    guard.drop_as_lost(loss_reason);
    Err(failure)
}

/// Adds who has the lock now, if the service can tell at once.
async fn with_next_holder(mut failure: Failure, lock: &Lock, own: &str) -> Failure {
    if let Ok(Ok(Some(holder))) = timeout(AFTER_LOSS, lock.inspect()).await
        && holder.owner != own
    {
        failure.message += &format!("; it is now held by {}", describe(&holder));
    }
    failure
}
