//! `lockctl backends`: shows which fault can produce two concurrent holders on each setup.
use lock_config::Schemes;
use lock_config::unstable::{self, FAULTS, OverviewRow};
use lock_core::Scope;
use unicode_width::UnicodeWidthStr;

use crate::layout::{GAP, column_widths, line, wrap};

const RECOMMENDED: &str = "*";

const INTRODUCTION: &str = "A fault is unsafe if it can produce two concurrent holders of one lock.";

/// The bullet and the text of each note below the overview.
const NOTES: [(&str, &str); 6] = [
    (RECOMMENDED, "Recommended: safe across hosts in a restart, a failover and a clock jump."),
    (
        "+",
        "Adds to the row above. takeover_delay covers a clock jump on every backend, and a paused leader on a recent \
         etcd. It doubles the wait after a holder crashes.",
    ),
    ("-", "replicas= must count every Redis replica. No lock is granted while one is missing, as after a promotion."),
    (
        "-",
        "A paused leader resumes after it was replaced. A clock jump includes servers whose clocks disagree. Data \
         loss is a flush, or a restore from a backup.",
    ),
    ("-", "No setup stops a holder that is paused for longer than its lease: only fencing does."),
    (
        "-",
        "`--require exclusion:failover` prints configurations, with the conditions that their servers must meet. \
         `--details` shows each backend's assumptions, tokens and limits.",
    ),
];

pub(super) fn overview(schemes: &Schemes, width: usize) -> String {
    let mut text = fault_table(&unstable::overview(schemes), width) + "\n";
    for scheme in schemes.iter() {
        if let Err(error) = scheme.capabilities() {
            text += &wrap(&format!("{}: ", scheme.name()), &format!("Capabilities unknown: {error}"), Some(width));
        }
    }
    for (bullet, note) in NOTES {
        text += &wrap(&format!("{bullet} "), note, Some(width));
    }
    text
}

/// Formats a table with a row for each setup and a column for each fault. A setup that is too wide for its column gets
/// a separate line.
pub(super) fn fault_table(setups: &[OverviewRow], width: usize) -> String {
    let heading = ["  setup"].into_iter().chain(FAULTS).map(str::to_owned);
    let mut rows = vec![Vec::from_iter(heading)];
    rows.extend(setups.iter().map(cells));
    let mut widths = column_widths(&rows);
    let faults_width: usize = widths[1..].iter().map(|column| GAP + column).sum();
    widths[0] = widths[0].min(width.saturating_sub(faults_width));

    let mut text = wrap("", INTRODUCTION, Some(width)) + "\n";
    for mut row in rows {
        if row[0].width() > widths[0] {
            text += &format!("{}\n", std::mem::take(&mut row[0]));
        }
        text += &line(&row, &widths);
    }
    text
}

fn cells(setup: &OverviewRow) -> Vec<String> {
    let mark = if setup.is_recommended() { RECOMMENDED } else { " " };
    let indent = if setup.label.starts_with('+') { "  " } else { "" };
    let scope = match setup.scope {
        Scope::Network => String::new(),
        scope => format!(" (one {scope})"),
    };
    // Capital letters make the guarantees stand out, since "safe" and "unsafe" look alike.
    let results = setup.is_safe.map(|is_safe| if is_safe { "SAFE" } else { "unsafe" }.to_owned());
    [format!("{mark} {indent}{}{scope}", setup.label)].into_iter().chain(results).collect()
}

#[cfg(test)]
mod tests {
    use lock_core::{Error, ErrorKind, MemoryBackend};

    use super::*;

    #[test]
    fn a_scheme_without_a_plain_url_is_shown_with_the_reason() {
        let refuse = |_: &_| Err::<MemoryBackend, _>(Error::new(ErrorKind::InvalidConfig, "no host"));
        let text = overview(&Schemes::builtin().with("picky", refuse), 100);
        assert!(text.contains("picky: Capabilities unknown: no host"), "{text}");
    }
}
