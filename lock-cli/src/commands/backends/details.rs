//! `lockctl backends --details`: shows a table of the capabilities of all backends.
use std::collections::{BTreeMap, BTreeSet};

use humantime::format_duration;
use lock_config::{Scheme, Schemes};
use lock_core::{Capabilities, Result};

use super::cells::{Cell, order, rounded, ttl_max};
use crate::layout::{GAP, column_widths, table, wrap};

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

const ROWS: [Row; 17] = [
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

pub(super) fn details(schemes: &Schemes, width: usize) -> String {
    let backends = Vec::from_iter(schemes.iter().map(|scheme| (scheme, scheme.capabilities())));
    let mut text = tables(&backends, width);
    let known = Vec::from_iter(backends.iter().filter_map(|(_, capabilities)| capabilities.as_ref().ok()));
    text += "\nWhat the values mean:\n";
    text.extend(ROWS.iter().map(|row| explain(row, &known, width)));
    for (scheme, capabilities) in &backends {
        let assumption = match capabilities {
            Ok(capabilities) => format!("Mutual exclusion holds as long as {}.", capabilities.assumption),
            Err(error) => format!("Capabilities unknown: {error}"),
        };
        text += &format!("\n{}", wrap(&format!("{}: ", scheme.name()), scheme.about(), Some(width)));
        text += &wrap("  ", &assumption, Some(width));
    }
    text
}

/// Formats the capabilities with one column per backend. If that is wider than `width`, the columns are split across
/// several tables.
fn tables(backends: &[(&Scheme, Result<Capabilities>)], width: usize) -> String {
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
            widths[0] + added_width <= width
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
fn explain(row: &Row, backends: &[&Capabilities], width: usize) -> String {
    let cells = backends.iter().map(|backend| (row.read)(backend));
    let meaning_by_value = BTreeMap::from_iter(cells.map(|cell| (cell.value, cell.meaning)));
    let meanings = BTreeSet::from_iter(meaning_by_value.values().copied());
    let mut prefix = format!("  {:14}", row.title);
    match meanings.first().copied() {
        None | Some("") => String::new(),
        Some(meaning) if meanings.len() == 1 => wrap(&prefix, meaning, Some(width)),
        Some(_) => {
            let mut text = String::new();
            for (value, meaning) in &meaning_by_value {
                text += &wrap(&prefix, &format!("{value}: {meaning}"), Some(width));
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
        let text = details(&Schemes::builtin().with("picky", refuse), 100);
        assert!(text.contains("picky") && text.contains("Capabilities unknown: no host"), "{text}");
    }
}
