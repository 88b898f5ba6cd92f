mod compare;
mod setups;

use std::collections::{BTreeMap, BTreeSet};
use std::iter::{once, repeat};

use humantime::format_duration;
use lock_config::{Scheme, Schemes};
use lock_core::{Capabilities, Result};
use serde_json::{Value, json};

use self::compare::{compare, order, rounded, ttl_max};
use self::setups::setups;
use crate::exit::{Failure, Status};
use crate::layout::{GAP, column_widths, table, wrap};
use crate::output::{print, print_json, terminal_width};

/// A row of the table.
struct Row {
    title: &'static str,
    /// Returns a backend's value, and a sentence that explains it.
    read: fn(&Capabilities) -> (String, &'static str),
}

/// A row for a field whose values have their own explanations.
macro_rules! words {
    ($title:literal, $field:ident) => {
        Row { title: $title, read: |backend| (backend.$field.to_string(), backend.$field.meaning()) }
    };
}

const ROWS: [Row; 18] = [
    words!("scope", scope),
    words!("expiry clock", expiry_clock),
    Row { title: "expiry slack", read: |backend| (expiry_slack(backend), "How long a lock can outlive its TTL.") },
    words!("TTL per", ttl_per),
    Row { title: "minimum TTL", read: |backend| (format_duration(backend.ttl_min).to_string(), "") },
    Row { title: "maximum TTL", read: |backend| (ttl_max(backend), "") },
    words!("TTL change", ttl_change),
    words!("fencing", fencing),
    Row { title: "order", read: order },
    Row {
        title: "wakeup",
        read: |backend| (backend.wakeup.to_string(), "Whether a waiter is notified of a release (push), or polls."),
    },
    Row {
        title: "loss",
        read: |backend| {
            let meaning = "Whether a holder is notified of a force-release (push), or detects it when it extends.";
            (backend.loss.to_string(), meaning)
        },
    },
    words!("restart", restart),
    Row {
        title: "safe failover",
        read: |backend| {
            let meaning = "Whether mutual exclusion can survive a failover. That may need server settings, and on Redis \
                           an option: see --require exclusion:failover.";
            (yes(backend.is_failover_safe), meaning)
        },
    },
    Row {
        title: "clock jumps",
        read: |backend| {
            let effect = if backend.is_clock_jump_safe { "safe" } else { "unsafe" };
            (effect.to_owned(), "Whether mutual exclusion survives a jump of a wall clock without takeover_delay.")
        },
    },
    Row { title: "list", read: |backend| (yes(backend.can_list), "") },
    Row { title: "force-release", read: |backend| (yes(backend.can_force_release), "") },
    Row { title: "shared locks", read: |backend| (yes(backend.can_share), "") },
    Row {
        title: "watermarks",
        read: |backend| (yes(backend.has_watermarks), "Whether it stores the records of periodic jobs and migrations."),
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
    let promises: Vec<_> = schemes.iter().map(|scheme| (scheme, scheme.capabilities())).collect();
    if args.json {
        print_json(&promises.iter().map(|(scheme, promise)| to_json(scheme, promise)).collect::<Value>())?;
    } else {
        print(&to_text(&promises, terminal_width()))?;
    }
    Ok(Status::DONE)
}

fn to_json(scheme: &Scheme, promise: &Result<Capabilities>) -> Value {
    let promise = match promise {
        Ok(promise) => promise,
        Err(error) => {
            return json!({ "scheme": scheme.name(), "about": scheme.about(), "error": error.to_string() });
        }
    };
    let mut json = serde_json::to_value(promise).expect("words and numbers are JSON");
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

/// Returns a column for each backend, in as many tables as `width` requires.
fn tables(backends: &[(&Scheme, Result<Capabilities>)], width: Option<usize>) -> String {
    let heading =
        Vec::from_iter(once("scheme").chain(backends.iter().map(|(scheme, _)| scheme.name())).map(Into::into));
    let rows = Vec::from_iter(once(heading).chain(ROWS.iter().map(|row| {
        let cells =
            backends.iter().map(|(_, known)| known.as_ref().map_or("-".to_owned(), |known| (row.read)(known).0));
        once(row.title.to_owned()).chain(cells).collect()
    })));
    let widths = column_widths(&rows);
    let mut tables = Vec::new();
    let mut start = 1;
    while start < widths.len() {
        let fits = |end: &usize| {
            let columns: usize = widths[start..*end].iter().map(|width| GAP + width).sum();
            width.is_none_or(|width| widths[0] + columns <= width)
        };
        let end = (start + 1..=widths.len()).rfind(fits).unwrap_or(start + 1);
        tables.push(table(&Vec::from_iter(rows.iter().map(|row| [&row[..1], &row[start..end]].concat()))));
        start = end;
    }
    tables.join("\n")
}

/// Explains each value of a row that occurs, or the row if all its values have one explanation.
fn explain(row: &Row, backends: &[&Capabilities], width: Option<usize>) -> String {
    let values = BTreeMap::from_iter(backends.iter().map(|backend| (row.read)(backend)));
    let meanings = BTreeSet::from_iter(values.values());
    let prefix = format!("  {:14}", row.title);
    match meanings.first() {
        None | Some(&&"") => String::new(),
        Some(meaning) if meanings.len() == 1 => wrap(&prefix, meaning, width),
        Some(_) => {
            let prefixes = once(prefix.clone()).chain(repeat(" ".repeat(prefix.len())));
            let lines = prefixes.zip(values);
            lines.map(|(prefix, (value, meaning))| wrap(&prefix, &format!("{value}: {meaning}"), width)).collect()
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
        let promises: Vec<_> = schemes.iter().map(|scheme| (scheme, scheme.capabilities())).collect();
        let text = to_text(&promises, None);
        assert!(text.contains("picky") && text.contains("Capabilities unknown: no host"), "{text}");
        assert_eq!(to_json(promises.last().unwrap().0, &promises.last().unwrap().1)["error"], "no host");
    }
}
