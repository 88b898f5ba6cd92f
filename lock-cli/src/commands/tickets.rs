//! `lockctl acquire` and `lockctl release --ticket`, which begin and end a pipeline's hold on a lock.
use std::time::Duration;

use lock_config::Schemes;
use lock_core::internal::parse_duration;
use lock_core::unstable::{FirstAttempt, check_detach, limit_ttl};
use lock_core::{Lock, LockClient, Ticket};

use crate::exit::{Failure, Status, log_message};
use crate::metrics::Connecting;
use crate::output::print_unless_closed;
use crate::run::acquire::{Waiting, wait_for};
use crate::run::connect::connect;
use crate::run::held_locks::Held;
use crate::run::resume::{Purpose, Resume};
use crate::run::target::Target;
use crate::service::{CLOSE_TIMEOUT, Service, ServiceArgs, report_unreleased};
use crate::signals::{FORWARDED_SIGNALS, Signals};

const EXAMPLE: &str = "\
ticket=$(lockctl acquire --for 10m deploy)
lockctl run --ticket \"$ticket\" deploy -- ./step
lockctl release --ticket \"$ticket\" deploy";

/// Acquire a lock for later steps, and print its ticket
///
/// The lock stays held after lockctl exits. With the ticket, `lockctl run` runs a command under the lock, and `lockctl
/// release` releases it, on any host that uses the same service. Only one of them uses a ticket at a time, and the
/// others wait. All commands get the same fencing token.
///
/// File locks and ZooKeeper do not support tickets, since their locks end with the process. Neither does a
/// configuration with takeover_delay or migrate_to.
#[derive(clap::Args, Debug)]
#[command(after_help = EXAMPLE)]
pub(crate) struct AcquireArgs {
    /// Lock name
    name: String,

    /// Longest gap between two steps, as in 10m
    ///
    /// The lock expires this long after the last step has ended or was killed. A running step extends it, so the whole
    /// pipeline can take longer. The maximum is the backend's maximum TTL.
    #[arg(long = "for", value_name = "TIME", value_parser = parse_duration)]
    ttl: Duration,

    /// Fail immediately if held
    #[arg(short, long, conflicts_with = "wait")]
    nonblock: bool,

    /// Maximum wait, as in 10 or 1m30s
    ///
    /// As for `lockctl run`. Defaults to the configuration's wait field, or to no limit.
    #[arg(short, long, value_name = "TIME", value_parser = parse_duration)]
    wait: Option<Duration>,

    /// Holder label, shown by inspect and list
    #[arg(long, value_name = "TEXT")]
    label: Option<String>,

    #[command(flatten)]
    service: ServiceArgs,
}

/// Acquires a lock, detaches it, and prints its ticket.
pub(crate) async fn acquire(args: &AcquireArgs, schemes: &Schemes) -> Result<Status, Failure> {
    let client = Client::new(&args.service, schemes)?;
    let mut lock = client.lock(&args.name);
    check_detach(&lock, args.ttl)?;
    // The wait uses the usual TTL, so that a killed waiter soon leaves the queue. But a grant is never shortened, so
    // that TTL must not exceed the ticket's.
    lock = limit_ttl(lock, args.ttl);
    if let Some(label) = &args.label {
        lock = lock.label(label);
    }
    let waiting = Waiting { nonblock: args.nonblock, wait: args.wait, names_holder: true };
    let result = until_signal(async {
        let held = client.hold(&args.name, Target::Lock(lock.clone()), waiting).await?;
        let ticket = held.first().detach(args.ttl).await?;
        let failure = match print_unless_closed(&format!("{ticket}\n")) {
            Ok(true) => return Ok(()),
            Ok(false) => Failure::new(Status::SYSTEM, "cannot print the ticket: standard output is closed"),
            Err(failure) => failure,
        };
        // No later step can release the lock.
        if let Err(error) = async { lock.resume(&ticket).await?.finish().await }.await {
            log_message(error);
        }
        Err(failure)
    })
    .await;
    client.close().await;
    result
}

/// Releases a detached lock, after waiting for a step that is using its ticket.
pub(super) async fn release(
    name: &str,
    ticket: &Ticket,
    wait: Option<Duration>,
    service: &ServiceArgs,
    schemes: &Schemes,
) -> Result<Status, Failure> {
    let client = Client::new(service, schemes)?;
    let target = Target::Resume(Resume { lock: client.lock(name), ticket: ticket.clone(), purpose: Purpose::Release });
    let mut pending_error = None;
    let result = until_signal(async {
        let held = client.hold(name, target, Waiting { nonblock: false, wait, names_holder: true }).await?;
        let name = held.first().name().clone();
        match held.into_guard(&name).finish().await {
            // The client retries the release until it is closed.
            Err(error) if error.is_retryable() => pending_error = Some(error),
            result => result?,
        }
        Ok(())
    })
    .await;
    let is_released = client.close().await;
    match pending_error {
        Some(error) if !is_released => Err(error.into()),
        _ => result,
    }
}

/// Runs `work`, and cancels it if a signal arrives. Closing the client then removes what it has left in the service.
async fn until_signal(work: impl Future<Output = Result<(), Failure>>) -> Result<Status, Failure> {
    let mut signals = Signals::catch(&FORWARDED_SIGNALS)
        .map_err(|error| Failure::system("cannot install signal handlers", &error))?;
    tokio::select! {
        biased;
        result = work => result.map(|()| Status::DONE),
        signal = signals.next_terminating() => Ok(Status::of_signal(signal.as_raw())),
    }
}

/// A client that connects and waits as the one of `lockctl run` does.
struct Client {
    service: Service,
    locks: LockClient,
}

impl Client {
    fn new(args: &ServiceArgs, schemes: &Schemes) -> Result<Self, Failure> {
        let service = Service::find(args, schemes)?;
        let locks = service.build(schemes, None, |_, _| ())?;
        Ok(Self { service, locks })
    }

    fn lock(&self, name: &str) -> Lock {
        self.locks.lock(name).finish_first_attempt().retry_short_lived_errors()
    }

    async fn hold(&self, name: &str, mut target: Target, waiting: Waiting) -> Result<Held, Failure> {
        if let Some(remaining) = connect(&self.service, &self.locks, waiting.wait, &Connecting::begin(name)).await? {
            target = target.wait(remaining);
        }
        Ok(wait_for(&target, waiting).await?.expect("only a periodic job is skipped"))
    }

    /// Returns whether the service has confirmed every release.
    async fn close(&self) -> bool {
        let unreleased = self.locks.close(CLOSE_TIMEOUT).await;
        report_unreleased(&unreleased);
        unreleased.is_empty()
    }
}
