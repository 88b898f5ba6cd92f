//! `lockctl backends`: shows a table of the capabilities of all backends.
mod cells;
mod compare;
mod setups;

use std::collections::{BTreeMap, BTreeSet};

use humantime::format_duration;
use lock_config::{Scheme, Schemes};
use lock_core::{Capabilities, Result};
use serde_json::{Value, json};

use self::cells::{Cell, order, rounded, ttl_max};
use self::compare::compare;
use self::setups::setups;
use crate::exit::{Failure, Status};
use crate::layout::{GAP, column_widths, table, wrap};
use crate::output::{print, print_json, terminal_width};

/// A row of the table.
struct Row {
    title: &'static str,
    read: fn(&Capabilities) -> Cell,
}

/// Creates the row for a field of `Capabilities` whose type explains each value through a `meaning` method.
macro_rules! explained_row {
    ($title:literal, $field:ident) => {
        Row { title: $title, read: |backend| Cell::new(backend.$field, backend.$field.meaning()) }
    };
}

const ROWS: [Row; 19] = [
    explained_row!("scope", scope),
    explained_row!("expiry clock", expiry_clock),
    Row {
        title: "expiry slack",
        read: |backend| Cell::new(expiry_slack(backend), "How long a lock can outlive its TTL."),
    },
    explained_row!("TTL per", ttl_per),
    Row { title: "minimum TTL", read: |backend| Cell::new(format_duration(backend.ttl_min), "") },
    Row { title: "maximum TTL", read: |backend| Cell::new(ttl_max(backend), "") },
    explained_row!("TTL change", ttl_change),
    explained_row!("fencing", fencing),
    Row { title: "order", read: order },
    Row {
        title: "wakeup",
        read: |backend| Cell::new(backend.wakeup, "Whether a waiter is notified of a release (push), or polls."),
    },
    Row {
        title: "loss",
        read: |backend| {
            let meaning = "Whether a holder is notified of a force-release (push), or detects it when it extends.";
            Cell::new(backend.loss, meaning)
        },
    },
    explained_row!("restart", restart),
    Row {
        title: "safe failover",
        read: |backend| {
            let meaning = "Whether mutual exclusion can survive a failover. That may need server settings, and on \
                           Redis an option: see --require exclusion:failover.";
            Cell::new(yes(backend.is_failover_safe), meaning)
        },
    },
    Row {
        title: "clock jumps",
        read: |backend| {
            let effect = if backend.is_clock_jump_safe { "safe" } else { "unsafe" };
            Cell::new(effect, "Whether mutual exclusion survives a jump of a wall clock without takeover_delay.")
        },
    },
    Row { title: "list", read: |backend| Cell::new(yes(backend.can_list), "") },
    Row { title: "force-release", read: |backend| Cell::new(yes(backend.can_force_release), "") },
    Row { title: "shared locks", read: |backend| Cell::new(yes(backend.can_share), "") },
    Row {
        title: "watermarks",
        read: |backend| {
            Cell::new(yes(backend.has_watermarks), "Whether it stores the records of periodic jobs and migrations.")
        },
    },
    Row {
        title: "tickets",
        read: |backend| Cell::new(yes(backend.can_detach), "Whether a lock can be detached, and outlive its process."),
    },
];

/// Show the capabilities and guarantees of each backend
#[derive(clap::Args, Debug)]
pub(crate) struct BackendsArgs {
    /// Show how two backends or URLs differ
    #[arg(long, num_args = 2, value_names = ["FROM", "TO"])]
    compare: Vec<String>,

    /// List the setups that meet these requirements
    ///
    /// The requirements are those of a configuration's field `require`, separated by commas, such as
    /// exclusion:failover,fencing:restart. Each setup has a URL to start from, and what its servers need. The exit
    /// status is 1 if there is none.
    #[arg(long, value_name = "LIST", value_delimiter = ',', conflicts_with = "compare")]
    require: Vec<String>,

    /// Print the result as a JSON array
    #[arg(long)]
    json: bool,
}

/// Shows what each backend guarantees. This connects to nothing.
pub(crate) fn backends(args: &BackendsArgs, schemes: &Schemes) -> Result<Status, Failure> {
    if !args.compare.is_empty() {
        return compare(&args.compare, schemes, args.json);
    }
    if !args.require.is_empty() {
        return setups(&args.require, schemes, args.json);
    }
    let backends: Vec<_> = schemes.iter().map(|scheme| (scheme, scheme.capabilities())).collect();
    if args.json {
        print_json(&backends.iter().map(|(scheme, capabilities)| to_json(scheme, capabilities)).collect::<Value>())?;
    } else {
        print(&to_text(&backends, terminal_width()))?;
    }
    Ok(Status::DONE)
}

fn to_json(scheme: &Scheme, capabilities: &Result<Capabilities>) -> Value {
    let capabilities = match capabilities {
        Ok(capabilities) => capabilities,
        Err(error) => {
            return json!({ "scheme": scheme.name(), "about": scheme.about(), "error": error.to_string() });
        }
    };
    let mut json = serde_json::to_value(capabilities).expect("words and numbers are JSON");
    json["scheme"] = scheme.name().into();
    json["about"] = scheme.about().into();
    json
}

fn to_text(backends: &[(&Scheme, Result<Capabilities>)], width: Option<usize>) -> String {
    let mut text = tables(backends, width);
    let known = Vec::from_iter(backends.iter().filter_map(|(_, capabilities)| capabilities.as_ref().ok()));
    text += "\nWhat the values mean:\n";
    text.extend(ROWS.iter().map(|row| explain(row, &known, width)));
    for (scheme, capabilities) in backends {
        let assumption = match capabilities {
            Ok(capabilities) => format!("Mutual exclusion holds as long as {}.", capabilities.assumption),
            Err(error) => format!("Capabilities unknown: {error}"),
        };
        text += &format!("\n{}", wrap(&format!("{}: ", scheme.name()), scheme.about(), width));
        text += &wrap("  ", &assumption, width);
    }
    text
}

/// Formats the capabilities with one column per backend. If that is wider than `width`, the columns are split across
/// several tables.
fn tables(backends: &[(&Scheme, Result<Capabilities>)], width: Option<usize>) -> String {
    let mut heading = vec!["scheme".to_owned()];
    heading.extend(backends.iter().map(|(scheme, _)| scheme.name().to_owned()));
    let mut rows = vec![heading];
    for row in &ROWS {
        let mut cells = vec![row.title.to_owned()];
        for (_, capabilities) in backends {
            match capabilities {
                Ok(capabilities) => cells.push((row.read)(capabilities).value),
                Err(_) => cells.push("-".to_owned()),
            }
        }
        rows.push(cells);
    }
    let widths = column_widths(&rows);
    // Each table repeats the titles in column 0, and adds the columns `start..end`: as many as fit, but at least one.
    let mut tables = Vec::new();
    let mut start = 1;
    while start < widths.len() {
        let fits = |end: &usize| {
            let added_width: usize = widths[start..*end].iter().map(|column_width| GAP + column_width).sum();
            width.is_none_or(|limit| widths[0] + added_width <= limit)
        };
        let end = (start + 1..=widths.len()).rfind(fits).unwrap_or(start + 1);
        let table_rows = Vec::from_iter(rows.iter().map(|row| [&row[..1], &row[start..end]].concat()));
        tables.push(table(&table_rows));
        start = end;
    }
    tables.join("\n")
}

/// Returns the legend for a row, with one entry for each value that a backend has. If all those values share an
/// explanation, the legend has a single entry for the whole row.
fn explain(row: &Row, backends: &[&Capabilities], width: Option<usize>) -> String {
    let cells = backends.iter().map(|backend| (row.read)(backend));
    let meaning_by_value = BTreeMap::from_iter(cells.map(|cell| (cell.value, cell.meaning)));
    let meanings = BTreeSet::from_iter(meaning_by_value.values().copied());
    let mut prefix = format!("  {:14}", row.title);
    match meanings.first().copied() {
        None | Some("") => String::new(),
        Some(meaning) if meanings.len() == 1 => wrap(&prefix, meaning, width),
        Some(_) => {
            let mut text = String::new();
            for (value, meaning) in &meaning_by_value {
                text += &wrap(&prefix, &format!("{value}: {meaning}"), width);
                // Only the first entry is prefixed with the row's title.
                prefix = " ".repeat(prefix.len());
            }
            text
        }
    }
}

fn expiry_slack(backend: &Capabilities) -> String {
    match (rounded(backend.expiry_slack), backend.expiry_slack_percent) {
        (slack, 0) => slack,
        (slack, percent) => format!("{slack} + {percent}% of the TTL"),
    }
}

fn yes(is_supported: bool) -> String {
    if is_supported { "yes" } else { "no" }.to_owned()
}

#[cfg(test)]
mod tests {
    use lock_core::{Error, ErrorKind, MemoryBackend};

    use super::*;

    #[test]
    fn a_scheme_without_a_plain_url_is_shown_with_the_reason() {
        let refuse = |_: &_| Err::<MemoryBackend, _>(Error::new(ErrorKind::InvalidConfig, "no host"));
        let schemes = Schemes::builtin().with("picky", refuse);
        let backends: Vec<_> = schemes.iter().map(|scheme| (scheme, scheme.capabilities())).collect();
        let text = to_text(&backends, None);
        assert!(text.contains("picky") && text.contains("Capabilities unknown: no host"), "{text}");
        let (scheme, capabilities) = backends.last().unwrap();
        assert_eq!(to_json(scheme, capabilities)["error"], "no host");
    }
}
