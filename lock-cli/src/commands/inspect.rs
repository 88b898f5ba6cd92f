//! `lockctl inspect`.
use std::future::pending;
use std::time::SystemTime;

use humantime::{format_duration, format_rfc3339_seconds};
use lock_config::Schemes;
use lock_core::internal::quoted;
use lock_core::unstable::{Detached, TakeoverStatus, detached, takeover_status};
use lock_core::{Error, ErrorKind, Holder, Leader, Lock, LockClient, Order};
use serde_json::json;

use crate::exit::{Failure, Status, log_message};
use crate::namespaces::{Search, Sought};
use crate::output::{escape_json, output_closed, print, print_json, print_unless_closed};
use crate::service::{Service, ServiceArgs};
use crate::{holder, job, semaphore};

/// Show the holder of a lock
///
/// A shared lock has a line for each reader. Further lines show whether the lock is detached, the waiters if the
/// backend has a queue, the held permits if NAME is a semaphore, the takeover delay of the last holder that had one,
/// and the last period that ran with `lockctl run --once-per`. If the backend cannot show all waiting clients, lockctl
/// says so. When several tasks of one client are waiting, the queue might list only the first.
///
/// The JSON describes the holder, or the reader with the lowest fencing token. The field "holders" lists all holders.
/// The field "waiters" lists the queue, or is null if the queue is unknown. If the lock is detached, the field
/// "detached" is an object whose field "bearer" is the client that uses the ticket, or null.
#[derive(clap::Args, Debug)]
pub(crate) struct InspectArgs {
    /// Lock name
    name: String,

    #[command(flatten)]
    service: ServiceArgs,

    /// Print the holder as JSON, or null if the lock is free
    #[arg(long)]
    json: bool,

    /// Keep running, and print a line for each change
    ///
    /// The first line is the current state. An outage is reported as an unknown state, and retried. With --json, each
    /// line is an object with the keys state (held, free or unknown), holder and error. For a shared lock, each line
    /// shows the reader with the lowest fencing token.
    #[arg(short, long)]
    follow: bool,

    /// Show only the last period that ran with --once-per
    ///
    /// With --json, prints an object with the keys name and last_period, which is the period's start or null.
    #[arg(long, conflicts_with = "follow")]
    last_period: bool,

    /// Show only the permits and waiters of the semaphore NAME
    ///
    /// With --json, prints an object with the keys name, permits and waiters.
    #[arg(long, conflicts_with_all = ["follow", "last_period", "job"])]
    semaphore: bool,

    /// Show the last period of the job that runs with this --job
    #[arg(long, value_name = "JOB", conflicts_with = "follow")]
    job: Option<String>,
}

/// Shows who holds and awaits a lock. A free lock is not a failure.
pub(crate) async fn inspect(args: InspectArgs, schemes: &Schemes) -> Result<Status, Failure> {
    let service = Service::find(&args.service, schemes)?;
    let locks = service.open(schemes)?;
    let lock = job::with_job(locks.lock(args.name.as_str()), args.job.as_deref());
    let search =
        Search { service: &service, schemes, locks: &locks, sought: Sought::Name(&args.name), is_json: args.json };
    if args.follow {
        let hints = async {
            if !args.json {
                semaphore::mention_permits(&service, &locks, &args.name, "follow").await;
            }
            let has_found = false;
            search.report(has_found).await;
            pending().await
        };
        tokio::select! {
            () = hints => {}
            result = follow(&lock, &service, args.json) => result?,
            () = output_closed() => {}
        }
        return Ok(Status::DONE);
    }
    let has_found = if args.last_period {
        show_last_period(&lock, &args).await?
    } else if args.semaphore {
        show_semaphore(&service, &locks, &args).await?
    } else if args.json {
        show_json(&lock).await?
    } else {
        show_all(&locks, &lock, &service, &args).await?
    };
    search.report(has_found).await;
    Ok(Status::DONE)
}

/// Prints the lock as JSON, and returns whether it is held.
async fn show_json(lock: &Lock) -> Result<bool, Failure> {
    let holders = lock.holders().await?;
    let mut json = holder::lock_to_json(&holders);
    if !json.is_null() {
        let (waiters, ticket) = tokio::join!(lock.waiters(), read_ticket(lock, &holders));
        json["waiters"] = json!(optional("waiters", waiters));
        if let Some(Detached { bearer }) = ticket {
            json["detached"] = json!({ "bearer": bearer });
        }
    }
    print_json(&json)?;
    Ok(!json.is_null())
}

/// Returns the state of the lock's ticket, if the lock is detached.
async fn read_ticket(lock: &Lock, holders: &[Holder]) -> Option<Detached> {
    optional("ticket", detached(lock, holders.first()?).await)?
}

/// Shows the lock, the semaphore and the periodic job of this name. Returns whether a holder or a period exists.
async fn show_all(locks: &LockClient, lock: &Lock, service: &Service, args: &InspectArgs) -> Result<bool, Failure> {
    let holders = lock.holders().await?;
    // Print the holders now, since the other requests may be slow.
    print(&describe_holders(&holders))?;
    let (ticket, waiters, permits, period, takeover) = tokio::join!(
        read_ticket(lock, &holders),
        lock.waiters(),
        semaphore::permits(service, locks, &args.name),
        lock.last_period(),
        takeover_status(locks, &args.name)
    );
    let permits = optional("permits", permits).unwrap_or_default();
    let has_holders = !holders.is_empty() || !permits.is_empty();
    if !has_holders {
        service.report_missing_path();
        print(&format!("{}\n", describe(&args.name, None)))?;
    }
    if let Some(ticket) = ticket {
        print(&describe_ticket(&args.name, &ticket))?;
    }
    print(&describe_waiters(waiters.as_deref().unwrap_or_default()))?;
    if !permits.is_empty() {
        let permit_waiters = optional("waiters", semaphore::waiters(locks, &args.name).await).unwrap_or_default();
        print(&describe_semaphore(&args.name, &permits, &permit_waiters))?;
    }
    if has_holders {
        report_hidden_waiters(locks, waiters.err());
    }
    // The takeover status and the last period are both read from watermarks. An error is ignored here, so that it is
    // reported only once, for the period below.
    if let Ok(Some(status)) = takeover {
        let is_held = !holders.is_empty();
        print(&describe_takeover(&args.name, &status, is_held))?;
    }
    let has_period = matches!(period, Ok(Some(_)));
    if let Some(start) = optional("last period", period)
        && (start.is_some() || args.job.is_some())
    {
        print(&describe_period(args, start))?;
    }
    Ok(has_holders || has_period)
}

/// Prints a message if some waiters may be missing from the output. `error` is set if reading the queue has failed.
fn report_hidden_waiters(locks: &LockClient, error: Option<Error>) {
    match error {
        Some(error) => log_message(format_args!("the waiters are unknown: {error}")),
        None if locks.capabilities().order == Order::Fifo => {}
        None => log_message(format_args!("there may be other waiters: on this backend, not all of them queue")),
    }
}

/// Returns the value of an optional detail, or `None` if reading it has failed.
///
/// The error is printed unless it is expected: the backend may not support the detail, a user of plain locks may have
/// no permission to read it, or the lock's name may be invalid for it.
fn optional<T>(what: &str, result: lock_core::Result<T>) -> Option<T> {
    if let Err(error) = &result
        && !matches!(error.kind(), ErrorKind::Unsupported | ErrorKind::Denied | ErrorKind::InvalidName)
    {
        log_message(format_args!("cannot read the {what}: {error}"));
    }
    result.ok()
}

/// Returns whether a permit is held.
async fn show_semaphore(service: &Service, locks: &LockClient, args: &InspectArgs) -> Result<bool, Failure> {
    let permits = semaphore::permits(service, locks, &args.name).await?;
    let waiters = semaphore::waiters(locks, &args.name).await?;
    if args.json {
        print_json(&json!({ "name": args.name, "permits": permits, "waiters": waiters }))?;
    } else {
        print(&describe_semaphore(&args.name, &permits, &waiters))?;
        if !permits.is_empty() {
            report_hidden_waiters(locks, None);
        }
    }
    Ok(!permits.is_empty())
}

fn describe_semaphore(name: &str, permits: &[Holder], waiters: &[Holder]) -> String {
    let heading = format!("semaphore {} has {}\n", quoted(name), count(permits.len(), "held permit"));
    heading + &describe_holders(permits) + &describe_waiters(waiters)
}

fn describe_holders(holders: &[Holder]) -> String {
    holders.iter().map(|holder| holder::describe_lock(holder) + "\n").collect()
}

fn describe_waiters(waiters: &[Holder]) -> String {
    if waiters.is_empty() {
        return String::new();
    }
    let mut text = format!("{}:\n", count(waiters.len(), "waiter"));
    for waiter in waiters {
        text += &format!("  {}\n", holder::describe(waiter));
    }
    text
}

fn describe_ticket(name: &str, ticket: &Detached) -> String {
    match &ticket.bearer {
        Some(bearer) => format!("{} is detached; its ticket is in use by {}\n", quoted(name), holder::describe(bearer)),
        None => format!("{} is detached; no step is using its ticket\n", quoted(name)),
    }
}

fn describe_takeover(name: &str, status: &TakeoverStatus, is_held: bool) -> String {
    let line = format!("{} is used with takeover_delay {}", quoted(name), format_duration(status.delay));
    if is_held || status.was_released {
        format!("{line}, which all its clients need\n")
    } else {
        format!("{line}; its last holder did not release it, so the next one waits that long\n")
    }
}

fn count(number: usize, noun: &str) -> String {
    format!("{number} {noun}{}", if number == 1 { "" } else { "s" })
}

/// Returns whether a period is recorded.
async fn show_last_period(lock: &Lock, args: &InspectArgs) -> Result<bool, Failure> {
    let start = lock.last_period().await?;
    if args.json {
        let start = start.map(|start| format_rfc3339_seconds(start).to_string());
        let mut json = json!({ "name": lock.name(), "last_period": start });
        if let Some(job) = &args.job {
            json["job"] = job.as_str().into();
        }
        print_json(&json)?;
    } else {
        print(&describe_period(args, start))?;
    }
    Ok(start.is_some())
}

fn describe_period(args: &InspectArgs, start: Option<SystemTime>) -> String {
    let job = job::describe(&args.name, args.job.as_deref());
    match start.map(format_rfc3339_seconds) {
        Some(start) => format!("{job} last ran for the period from {start}\n"),
        None => format!("{job} has no recorded period\n"),
    }
}

/// Prints a line for each change. Stops when no process reads the output any more, or at an error that is not
/// retryable.
async fn follow(lock: &Lock, service: &Service, is_json: bool) -> Result<(), Failure> {
    if !is_json {
        service.report_missing_path();
    }
    let name = lock.name();
    let mut leaders = lock.observe();
    while let Some(leader) = leaders.next().await {
        let (state, holder, error) = match leader {
            Leader::Is(holder) => ("held", Some(holder), None),
            Leader::Nobody => ("free", None, None),
            Leader::Unknown(error) if error.is_retryable() => ("unknown", None, Some(error.to_string())),
            Leader::Unknown(error) => return Err(error.into()),
            _ => continue,
        };
        let line = if is_json {
            escape_json(&json!({ "state": state, "holder": holder, "error": error }).to_string())
        } else if let Some(error) = error {
            format!("{} is in an unknown state: {error}", quoted(name))
        } else {
            describe(name, holder.as_ref())
        };
        let is_output_open = print_unless_closed(&format!("{line}\n"))?;
        if !is_output_open {
            break;
        }
    }
    Ok(())
}

fn describe(name: &str, holder: Option<&Holder>) -> String {
    holder.map_or_else(|| format!("{} is free", quoted(name)), holder::describe_lock)
}
