//! `lockctl release`.
use std::time::Duration;

use lock_config::Schemes;
use lock_core::internal::{parse_duration, quoted};
use lock_core::unstable::takeover_status;
use lock_core::{FencingToken, Holder, Lock, LockClient, Mode, Notice, Release, Ticket};
use serde_json::json;
use tokio::time::timeout;

use crate::commands::tickets;
use crate::exit::{Failure, Status, warn};
use crate::holder::{describe_with_token, in_short};
use crate::namespaces::{Search, Sought};
use crate::output::{print, print_json};
use crate::semaphore;
use crate::service::{Service, ServiceArgs};

/// The timeout for reading the holders. These reads only add detail to the output.
const READ_TIMEOUT: Duration = Duration::from_secs(3);

/// Force-release a lock, or release it by its ticket
///
/// After --force, most backends notify a reachable holder immediately. On the others, such as MySQL and S3, the holder
/// keeps running until its next extension, concurrently with the next holder, and a warning says so. If the holder is
/// `lockctl run`, it kills its command when it learns of the loss. With takeover_delay, the next holder waits for that
/// delay.
///
/// With --force, the exit status is 0 even if the lock was not held. A shared lock is released for all its current
/// readers, unless --if-token selects one. The output names the holders that were removed, and those that hold the lock
/// afterwards.
#[derive(clap::Args, Debug)]
pub(crate) struct ReleaseArgs {
    /// Lock name
    name: String,

    #[command(flatten)]
    service: ServiceArgs,

    /// Release even if the holder is still running
    #[arg(long)]
    force: bool,

    /// Release only if the holder has this fencing token
    #[arg(long, value_name = "TOKEN")]
    if_token: Option<FencingToken>,

    /// Release the lock of `lockctl acquire`
    ///
    /// Waits until no command uses the ticket. The exit status is 70 if the lock has expired or was already released,
    /// since another client may have held it in the meantime.
    #[arg(long, value_name = "TICKET", conflicts_with_all = ["force", "if_token"])]
    ticket: Option<Ticket>,

    /// Maximum wait for a command that uses the ticket
    ///
    /// As for `lockctl run`. Defaults to the configuration's wait field, or to no limit.
    #[arg(short, long, value_name = "TIME", value_parser = parse_duration, conflicts_with = "force")]
    wait: Option<Duration>,

    /// Print the result as JSON
    #[arg(long)]
    json: bool,
}

/// Releases a lock. A force-release does not fail if the lock was not held, or had another token.
pub(crate) async fn release(args: ReleaseArgs, schemes: &Schemes) -> Result<Status, Failure> {
    if let Some(ticket) = &args.ticket {
        let status = tickets::release(&args.name, ticket, args.wait, &args.service, schemes).await?;
        if status == Status::DONE && args.json {
            print_json(&json!({ "name": args.name, "released": true }))?;
        } else if status == Status::DONE {
            print(&format!("{} was released\n", quoted(&args.name)))?;
        }
        return Ok(status);
    }
    if !args.force {
        let message = "releasing another client's lock requires --force; the holder may still be running, \
                       concurrently with the next holder; after `lockctl acquire`, use --ticket";
        return Err(Failure::new(Status::USAGE, message));
    }
    let service = Service::find(&args.service, schemes)?;
    let locks = service.open(schemes)?;
    let lock = locks.lock(args.name.as_str());
    let removed = force_release(&lock, args.if_token).await?;
    if let Some(removed) = &removed
        && locks.capabilities().loss == Notice::Poll
        && !has_pending_takeover_delay(&locks, &args.name).await
    {
        warn(&describe_overlap(removed));
    }
    let holders = read_holders(&lock).await;
    let has_found = removed.is_some() || holders.as_ref().is_some_and(|holders| !holders.is_empty());
    if args.json {
        let released = removed.is_some();
        let removed = match removed {
            None => Some(Vec::new()),
            // Null means that the lock was released, but its former holder is unknown.
            Some(removed) if removed.is_empty() => None,
            Some(removed) => Some(removed),
        };
        print_json(&json!({ "name": args.name, "released": released, "removed": removed, "holders": holders }))?;
    } else {
        print(&describe(&args, removed.as_deref(), holders.as_deref()))?;
        if !has_found && holders.is_some() {
            semaphore::mention_permits(&service, &locks, &args.name, "release").await;
        }
    }
    let search =
        Search { service: &service, schemes, locks: &locks, sought: Sought::Name(&args.name), is_json: args.json };
    search.report(has_found).await;
    Ok(Status::DONE)
}

/// Force-releases the lock, or only the holder whose fencing token is `if_token`. Returns the former holders, or `None`
/// if nothing was released. The list is empty if the lock was released but its former holders are unknown.
///
/// All readers of a shared lock are released in one atomic request. The returned readers are therefore those that held
/// the lock just before that request.
async fn force_release(lock: &Lock, if_token: Option<FencingToken>) -> lock_core::Result<Option<Vec<Holder>>> {
    let mut holders = read_holders(lock).await.unwrap_or_default();
    if if_token.is_some() {
        holders.retain(|holder| holder.token == if_token);
    } else if let [Holder { token: token @ Some(_), mode: Mode::Exclusive, .. }] = holders[..] {
        // The lock may have changed hands since the read, so release it by token first. If that succeeds, the removed
        // holder is known to be the one that was read.
        let outcome = lock.force_release(token).await?;
        if outcome == Release::Released {
            return Ok(Some(holders));
        }
        holders.clear();
    }
    let outcome = lock.force_release(if_token).await?;
    if outcome == Release::Released { Ok(Some(holders)) } else { Ok(None) }
}

/// Returns the current holders, or `None` if the read fails or times out.
async fn read_holders(lock: &Lock) -> Option<Vec<Holder>> {
    let response = timeout(READ_TIMEOUT, lock.holders()).await.ok()?;
    response.ok()
}

/// Returns whether the next holder has to wait for a takeover delay, because the former holder used one.
async fn has_pending_takeover_delay(locks: &LockClient, name: &str) -> bool {
    let Ok(response) = timeout(READ_TIMEOUT, takeover_status(locks, name)).await else { return false };
    matches!(response, Ok(Some(status)) if !status.was_released)
}

/// Describes how long the `removed` holders can keep running, if the service does not notify them.
fn describe_overlap(removed: &[Holder]) -> String {
    // Add a second, because the time is rounded down to whole seconds for display and must not be understated.
    let longest = removed.iter().filter_map(|holder| holder.remaining).max().map(|left| left + Duration::from_secs(1));
    format!(
        "this backend does not notify a former holder: it keeps running, concurrently with the next one, until its \
         next extension{}",
        longest.map(|left| format!(", and for at most {}", in_short(left))).unwrap_or_default()
    )
}

/// Describes the outcome. `removed` is the result of `force_release`. `holders` lists the holders after the
/// force-release, or is `None` if they could not be read.
fn describe(args: &ReleaseArgs, removed: Option<&[Holder]>, holders: Option<&[Holder]>) -> String {
    let name = quoted(&args.name);
    let lines = |verb: &str, holders: &[Holder]| {
        String::from_iter(holders.iter().map(|holder| format!("{name} {verb} by {}\n", describe_with_token(holder))))
    };
    let is_free = holders.is_some_and(<[Holder]>::is_empty);
    let outcome = match (removed, args.if_token) {
        (Some([]), _) => format!("{name} was force-released; its former holder is unknown\n"),
        (Some(removed), _) => format!("{name} was force-released\n{}", lines("was held", removed)),
        (None, Some(token)) if !is_free => format!("{name} was not released: no holder has fencing token {token}\n"),
        (None, _) => format!("{name} was not held\n"),
    };
    outcome + &lines("is now held", holders.unwrap_or_default())
}
