//! `lockctl list`.
use futures_util::{StreamExt, TryStreamExt, stream};
use humantime::format_duration;
use lock_config::Schemes;
use lock_core::internal::printable;
use lock_core::unstable::is_ticket_lock;
use lock_core::{Holder, LockClient, Mode};
use serde_json::Value;
use unicode_width::UnicodeWidthStr;

use crate::exit::{Failure, Status};
use crate::holder;
use crate::holder::{field, in_short, rounded};
use crate::layout::{GAP, column_widths, line, split, table, wrap};
use crate::namespaces::{Search, Sought};
use crate::output::{print, print_json, terminal_width};
use crate::service::{Service, ServiceArgs};

/// How many shared locks are read concurrently.
const CONCURRENT_READS: usize = 16;

const LEGEND: &str = "TOKEN is the fencing token. EXPIRES is the time that is left unless the holder extends its \
                      lease. A dash means that the service does not store the value.";

/// List held locks
///
/// The table has a row for each holder, and on a terminal it fits the window. The JSON array has an element for each
/// lock, as `lockctl inspect` prints it but without the waiters.
#[derive(clap::Args, Debug)]
pub(crate) struct ListArgs {
    /// List only locks whose names start with this prefix
    #[arg(default_value = "")]
    prefix: String,

    #[command(flatten)]
    service: ServiceArgs,

    /// Print the holders as a JSON array
    #[arg(long)]
    json: bool,
}

/// Shows the locks that are held.
pub(crate) async fn list(args: &ListArgs, schemes: &Schemes) -> Result<Status, Failure> {
    let service = Service::find(&args.service, schemes)?;
    let locks = service.open(schemes)?;
    let held = holders_by_lock(&locks, &args.prefix).await?;
    if args.json {
        print_json(&Value::from_iter(held.iter().map(|holders| holder::lock_to_json(holders))))?;
    } else if held.is_empty() {
        service.report_missing_path();
    } else {
        let holders = held.concat();
        let text = match terminal_width() {
            Some(width) => fitted_table(&holders, width),
            None => full_table(&holders),
        };
        print(&text)?;
    }
    let search =
        Search { service: &service, schemes, locks: &locks, sought: Sought::Prefix(&args.prefix), is_json: args.json };
    search.report(!held.is_empty()).await;
    Ok(Status::DONE)
}

/// Returns the holders of each held lock. The locks that keep track of tickets are listed only for a prefix.
async fn holders_by_lock(locks: &LockClient, prefix: &str) -> lock_core::Result<Vec<Vec<Holder>>> {
    let mut listed = locks.list(prefix).await?;
    listed.retain(|holder| !prefix.is_empty() || !is_ticket_lock(&holder.name));
    let holders = stream::iter(listed).map(async |first| match first.mode {
        Mode::Shared => locks.lock(first.name.as_str()).holders().await,
        _ => Ok(vec![first]),
    });
    let mut held: Vec<Vec<Holder>> = holders.buffered(CONCURRENT_READS).try_collect().await?;
    held.retain(|holders| !holders.is_empty());
    Ok(held)
}

/// Returns one line for each holder, with a column for each field.
fn full_table(holders: &[Holder]) -> String {
    let heading = ["NAME", "TOKEN", "LABEL", "HOST", "PID", "SINCE", "REMAINING", "MODE"];
    table(&rows(heading, holders, |holder| {
        [
            Some(printable(holder.name.as_str())),
            holder.token.map(|token| token.to_string()),
            holder.label.as_deref().map(field),
            holder.host.as_deref().map(field),
            holder.pid.map(|pid| pid.to_string()),
            holder::since(holder),
            holder.remaining.map(|left| format_duration(rounded(left)).to_string()),
            Some(holder.mode.to_string()),
        ]
    }))
}

/// Returns a table that is at most `width` characters wide, without truncating any value.
///
/// If the table would be too wide, the HOLDER cell moves to a separate line below its row. If a row still does not fit,
/// its NAME cell moves to a separate line above the row.
fn fitted_table(holders: &[Holder], width: usize) -> String {
    // The indexes of the first and the last column.
    const NAME: usize = 0;
    const HOLDER: usize = 5;

    let mut rows = rows(["NAME", "TOKEN", "MODE", "HELD", "EXPIRES", "HOLDER"], holders, |holder| {
        [
            Some(printable(holder.name.as_str())),
            holder.token.map(|token| token.to_string()),
            Some(holder.mode.to_string()),
            holder::age(holder).map(in_short),
            holder.remaining.map(in_short),
            Some(holder::identify(holder)),
        ]
    });
    let legend = format!("\n{}", wrap("", LEGEND, Some(width)));
    let mut widths = column_widths(&rows);
    let table_width = widths.iter().map(|column_width| column_width + GAP).sum::<usize>() - GAP;
    if table_width <= width {
        return table(&rows) + &legend;
    }
    let middle_width: usize = widths[NAME + 1..HOLDER].iter().map(|column_width| column_width + GAP).sum();
    let name_room = width.saturating_sub(middle_width);
    // The NAME column is as wide as the longest name that fits.
    widths[NAME] = rows.iter().map(|row| row[NAME].width()).filter(|needed| *needed <= name_room).max().unwrap_or(0);
    let mut text = String::new();
    for (index, row) in rows.iter_mut().enumerate() {
        let is_heading = index == 0;
        let holder = row.remove(HOLDER);
        if row[NAME].width() > name_room {
            text += &split(&row[NAME], width);
            row[NAME].clear();
        }
        text += &line(row, &widths);
        if !is_heading {
            text += &wrap("  by ", &holder, Some(width));
        }
    }
    text + &legend
}

/// Returns the heading, and a row for each holder. An unknown value is a dash.
fn rows<const N: usize>(
    heading: [&str; N],
    holders: &[Holder],
    cells: impl Fn(&Holder) -> [Option<String>; N],
) -> Vec<Vec<String>> {
    let rows = holders.iter().map(|holder| cells(holder).map(|cell| cell.unwrap_or_else(|| "-".to_owned())).to_vec());
    std::iter::once(heading.map(str::to_owned).to_vec()).chain(rows).collect()
}
