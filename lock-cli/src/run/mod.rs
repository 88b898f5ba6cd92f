//! `lockctl run`: acquires the lock, runs the command under it, and releases it.

pub(crate) mod acquire;
pub(crate) mod args;
mod command;
pub(crate) mod connect;
pub(crate) mod held_locks;
pub(crate) mod resume;
pub(crate) mod target;
mod terminal;
mod verbose;
mod wait_notices;

use std::io;
use std::time::Duration;

use lock_config::Schemes;
use lock_core::unstable::{drop_as_lost, end_takeovers};
use lock_core::{Lock, LockClient, LossReason};
use rustix::process::Signal;
use tokio::time::timeout;

use crate::exit::{Failure, Status, log_step, set_quiet, set_verbose, warn};
use crate::holder::describe;
use crate::metrics::{self, Connecting};
use crate::open_files;
use crate::platform;
use crate::run::acquire::{Acquired, acquire};
use crate::run::args::RunArgs;
use crate::run::command::environment::Grants;
use crate::run::command::supervise::supervise;
use crate::run::command::{exec_limits, lock_lost};
use crate::run::connect::connect;
use crate::run::target::Target;
use crate::run::terminal::Terminal;
use crate::run::verbose::Steps;
use crate::run::wait_notices::report_takeover;
use crate::service::{CLOSE_TIMEOUT, Service, report_unreleased};
use crate::signals::{FORWARDED_SIGNALS, Signals};
use crate::watchdog::handle::Watchdog;
use crate::watchdog::messages::Job;

/// How long each request may take after a loss. The service is probably unavailable, and a supervisor is waiting to
/// restart the job.
const TIMEOUT_AFTER_LOSS: Duration = Duration::from_secs(1);

/// Runs a command under a lock, with a watchdog that was started before the command line was parsed.
pub(crate) async fn run(args: &RunArgs, schemes: &Schemes, watchdog: io::Result<Watchdog>) -> Result<Status, Failure> {
    if args.quiet {
        set_quiet();
    } else if args.verbose {
        set_verbose();
    }
    platform::check()?;
    let mut watchdog = watchdog.map_err(|error| Failure::system("cannot start the watchdog", &error))?;
    let mut terminal = Terminal::open();
    let result = match Signals::catch(&FORWARDED_SIGNALS) {
        Ok(mut signals) => {
            let run = connect_and_run(args, schemes, &mut watchdog, &mut signals, &mut terminal);
            match &args.metrics_file {
                Some(path) => metrics::record(path, run).await,
                None => run.await,
            }
        }
        Err(error) => Err(Failure::system("cannot install signal handlers", &error)),
    };
    watchdog.dismiss();
    match result {
        Ok(status) if status == Status::of_signal(Signal::INT.as_raw()) => {
            terminal.exit_by_sigint();
            Ok(status)
        }
        Err(failure) if failure.status == Status::CONTENDED => apply_conflict_exit_code(args, failure),
        result => result,
    }
}

/// Applies `-E` to a failure that is due to contention.
fn apply_conflict_exit_code(args: &RunArgs, failure: Failure) -> Result<Status, Failure> {
    match args.conflict_exit_code {
        None => Err(failure),
        Some(0) => {
            log_step(|| failure.message);
            Ok(Status::DONE)
        }
        Some(code) => Err(Failure { status: Status::from_code(code), ..failure }),
    }
}

/// Connects to the service, runs the command under its lock, and closes the client.
async fn connect_and_run(
    args: &RunArgs,
    schemes: &Schemes,
    watchdog: &mut Watchdog,
    signals: &mut Signals,
    terminal: &mut Terminal,
) -> Result<Status, Failure> {
    let mut service = Service::find(&args.service, schemes)?;
    if let Some(delay) = args.takeover_delay {
        service = service.with_takeover_delay(delay);
    }
    // All connection attempts share one client, so that an attempt can use the result of a slow DNS lookup that the
    // previous attempt started.
    let locks = service.build(schemes, args.ttl, report_takeover)?;
    // Create the target before connecting. That registers the lock's metrics, so the metrics file is complete even if
    // connecting fails.
    let mut target = Target::new(&locks, args)?;
    log_step(|| format!("connecting to {}", service.address().unwrap_or_default()));
    let connecting = Connecting::begin(&args.name);
    let wait = args.wait.map(|wait| match target.periodic_run() {
        Some(run) => wait.min(run.remaining()),
        None => wait,
    });
    let connected = tokio::select! {
        biased;
        connected = connect(&service, &locks, wait, &connecting) => connected,
        signal = signals.next_terminating() => return Ok(Status::of_signal(signal.as_raw())),
    };
    connecting.finish(connected.as_ref().err());
    if let Some(wait) = connected? {
        target = target.wait(wait);
    }
    let mut steps = Steps::start(&target);
    let context = RunContext { args, service: &service, locks: &locks, target: &target };
    let result = acquire_and_run(context, watchdog, signals, terminal, &mut steps).await;
    if watchdog.must_keep_lock() {
        return result;
    }
    end_takeovers(&locks).await;
    let is_lost = result.as_ref().is_err_and(|failure| failure.status == Status::LOST);
    let unreleased = locks.close(if is_lost { TIMEOUT_AFTER_LOSS } else { CLOSE_TIMEOUT }).await;
    if !is_lost {
        steps.released(&unreleased);
    }
    report_unreleased(&unreleased);
    result
}

/// What to acquire, and on which service.
struct RunContext<'a> {
    args: &'a RunArgs,
    service: &'a Service,
    locks: &'a LockClient,
    target: &'a Target,
}

/// Acquires the target, runs the command, and releases the target.
async fn acquire_and_run(
    context: RunContext<'_>,
    watchdog: &mut Watchdog,
    signals: &mut Signals,
    terminal: &mut Terminal,
    steps: &mut Steps,
) -> Result<Status, Failure> {
    let RunContext { args, service, locks, target } = context;
    let longest = [Grants::longest(args).variables(args, target), service.export(locks).variables].concat();
    exec_limits::check(&args.command(), longest)?;
    let held = match acquire(args, target, signals).await? {
        Acquired::Held(held) => held,
        Acquired::Skipped => {
            log_step(|| "skipping the command: this period is recorded or over, or the lock is held".to_owned());
            return Ok(args.conflict_exit_code.map_or(Status::DONE, Status::from_code));
        }
        Acquired::Interrupted(signal) => return Ok(Status::of_signal(signal.as_raw())),
    };
    steps.acquired(&held);
    // The service is exported again, since its credentials may have changed during the wait.
    let exported = service.export(locks);
    if let Some(warning) = exported.warning() {
        warn(&warning);
    }
    let variables = [Grants::of(args, &held).variables(args, target), exported.variables].concat();
    let job =
        Job { command: args.command(), variables, linger: args.linger, open_files: open_files::inherited_limit() };
    let outcome = supervise(watchdog, &job, &held, signals, terminal).await;
    outcome.report_terminated_leftovers();
    let loss_reason = outcome.loss_reason();
    // A failure names the lock that was lost, or else the one that expires first.
    let reported_lock = outcome.lost_lock.clone().unwrap_or_else(|| held.first_to_expire().guard.name().clone());
    let (lost_lock, mut failure) = match outcome.verdict(&job.command, reported_lock.as_str()) {
        Err(failure) if watchdog.must_keep_lock() => {
            // Dropping the guards would release the locks.
            std::mem::forget(held);
            return Err(failure);
        }
        Err(failure) if failure.status == Status::LOST => (reported_lock, failure),
        Err(failure) => return Err(failure),
        Ok(status) => {
            log_step(|| format!("the command ended with status {status}"));
            if let Some(run) = target.periodic_run()
                && args.record_on_success
                && status == Status::DONE
            {
                run.record_success(held.first()).await?;
            }
            match target.end_hold(&held).await {
                Some(gone) => (gone.clone(), lock_lost(gone.as_str(), LossReason::Gone)),
                None => return Ok(status),
            }
        }
    };
    // Only a lost lock gets here.
    let guard = held.into_guard(&lost_lock);
    if guard.last_failure().is_none() {
        failure = with_next_holder(failure, &target.lock(&lost_lock), &guard.owner().to_string()).await;
    }
    drop_as_lost(guard, loss_reason);
    Err(failure)
}

/// Adds the lock's current holder to the message, if the service responds quickly.
async fn with_next_holder(mut failure: Failure, lock: &Lock, own_owner: &str) -> Failure {
    let Ok(inspected) = timeout(TIMEOUT_AFTER_LOSS, lock.inspect()).await else { return failure };
    if let Ok(Some(holder)) = inspected
        && holder.owner != own_owner
    {
        failure.message += &format!("; it is now held by {}", describe(&holder));
    }
    failure
}
