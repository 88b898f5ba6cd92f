use futures_util::{StreamExt, TryStreamExt, stream};
use humantime::format_duration;
use lock_config::Schemes;
use lock_core::internal::printable;
use lock_core::{Holder, LockClient, Mode};
use serde_json::Value;

use crate::args::ListArgs;
use crate::exit::{Failure, Status};
use crate::holder;
use crate::holder::{field, rounded};
use crate::output::{print, print_json, table};
use crate::service::Service;

/// How many shared locks are read concurrently.
const CONCURRENT_READS: usize = 16;

/// Shows the locks that are held.
pub(crate) async fn list(args: &ListArgs, schemes: &Schemes) -> Result<Status, Failure> {
    let service = Service::find(&args.service)?;
    let locks = service.open(schemes)?;
    let held = holders_by_lock(&locks, &args.prefix).await?;
    if args.json {
        print_json(&Value::from_iter(held.iter().map(|holders| holder::lock_to_json(holders))))?;
    } else if held.is_empty() {
        service.tell_of_missing_directory();
    } else {
        let head = ["NAME", "TOKEN", "LABEL", "HOST", "PID", "SINCE", "REMAINING", "MODE"].map(str::to_owned).to_vec();
        let rows: Vec<_> = std::iter::once(head).chain(held.iter().flatten().map(row)).collect();
        print(&table(&rows))?;
    }
    Ok(Status::DONE)
}

/// Returns the holders of each held lock.
async fn holders_by_lock(locks: &LockClient, prefix: &str) -> lock_core::Result<Vec<Vec<Holder>>> {
    let holders = stream::iter(locks.list(prefix).await?).map(async |first| match first.mode {
        Mode::Shared => locks.lock(first.name.as_str()).holders().await,
        _ => Ok(vec![first]),
    });
    let mut held: Vec<Vec<Holder>> = holders.buffered(CONCURRENT_READS).try_collect().await?;
    held.retain(|holders| !holders.is_empty());
    Ok(held)
}

/// What the service can't tell is a dash.
fn row(holder: &Holder) -> Vec<String> {
    let cells = [
        Some(printable(holder.name.as_str())),
        holder.token.map(|token| token.to_string()),
        holder.label.as_deref().map(field),
        holder.host.as_deref().map(field),
        holder.pid.map(|pid| pid.to_string()),
        holder::since(holder),
        holder.remaining.map(|left| format_duration(rounded(left)).to_string()),
        Some(holder.mode.to_string()),
    ];
    cells.into_iter().map(|cell| cell.unwrap_or_else(|| "-".to_owned())).collect()
}
