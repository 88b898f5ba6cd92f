//! Renders a report as Markdown that is also readable in a terminal.
use std::fmt;

use crate::grades::{FAULT_GROUPS, Grade};
use crate::outcome::{NOTATION, Outcome};
use crate::report::{Cell, Report};
use crate::scenarios::title;
use crate::summary_rows::{STAR, STAR_MEANING};

/// If a run has more scenarios than this, the matrix shows short marks instead of words and times.
const MAX_COLUMNS_OF_WORDS: usize = 4;

/// If a run has more scenarios than this, the matrix is split into several tables, so that each fits the width of a
/// page.
const MAX_COLUMNS: usize = 11;

const LINE_WIDTH: usize = 120;

impl Report {
    fn summary_text(&self) -> String {
        let rows = self.summary();
        if rows.is_empty() {
            return String::new();
        }
        let mut headings = vec!["deployment"];
        headings.extend(FAULT_GROUPS.map(|faults| faults.name));
        headings.extend(self.cost_headings());
        let lines = rows.iter().map(|row| {
            let star = if row.is_recommended { format!(" {STAR}") } else { String::new() };
            let separator = if row.settings.is_empty() { "" } else { ": " };
            let mut line = vec![format!("{}{separator}{}{star}", row.backend, row.settings)];
            line.extend(row.assessments.iter().map(|assessment| assessment.grade.symbol().to_owned()));
            line.extend(row.costs.clone());
            line
        });
        let grades = Grade::ALL.map(|grade| format!("**{}** {}", grade.symbol(), grade.meaning())).join("; ");
        let legend = format!("{grades}; {STAR} {STAR_MEANING}.");
        table(&headings, lines) + &list([legend].into_iter().chain(self.notes(&rows)))
    }

    /// Returns the matrix, which has a row for each deployment and a column for each scenario.
    fn matrix_text(&self) -> String {
        let scenarios = self.scenarios();
        let deployments = self.deployments();
        if scenarios.is_empty() {
            return String::new();
        }
        let has_words = scenarios.len() <= MAX_COLUMNS_OF_WORDS;
        let describe = if has_words { Cell::describe } else { Cell::mark };
        let mut text = String::new();
        for columns in scenarios.chunks(MAX_COLUMNS) {
            let rows = deployments.iter().map(|name| {
                let cells = columns.iter().map(|id| self.cell(id, name).map(describe).unwrap_or_default());
                [(*name).to_owned()].into_iter().chain(cells).collect()
            });
            text += &table(&[&["deployment"], columns].concat(), rows);
            let titles = Vec::from_iter(columns.iter().map(|id| format!("{id}: {}.", title(id))));
            text += &(textwrap::fill(&titles.join(" "), LINE_WIDTH) + "\n\n");
        }

        let failures = self.cells.iter().flat_map(Cell::failures);
        text += &list(self.matrix_legend(has_words).into_iter().chain(failures));
        text + &format!("Trials per cell: {}. TTL: {} ms. Seed: {}.\n\n", self.trials, self.ttl_ms, self.seed)
    }

    fn matrix_legend(&self, has_words: bool) -> Vec<String> {
        let mut legend = Vec::new();
        for outcome in Outcome::ALL {
            if self.cells.iter().any(|cell| cell.outcome() == Some(outcome)) {
                let label = if has_words { outcome.name() } else { outcome.mark() };
                legend.push(format!("**{label}**: {}", outcome.meaning()));
            }
        }
        if has_words {
            legend
                .push("**1.2 s**: the longest wait while the lock had no holder (median; shown from 0.5 s)".to_owned());
        } else {
            let is_used = |mark: &str| self.cells.iter().any(|cell| cell.mark().contains(mark));
            let used = NOTATION.iter().filter(|(mark, _)| is_used(mark));
            legend.extend(used.map(|(mark, meaning)| format!("`{mark}`: {meaning}")));
        }
        legend
    }

    fn explorations_text(&self) -> String {
        let headings =
            ["deployment", "TTL", "time", "faults", "grants", "healthy losses", "violations and their causes"];
        let rows = self.explorations.iter().map(|exploration| {
            vec![
                exploration.title(),
                format!("{} s", exploration.ttl_ms / 1000),
                format!("{:.0} s", exploration.seconds),
                exploration.faults.to_string(),
                exploration.grants.to_string(),
                exploration.healthy_losses.to_string(),
                exploration.outcome(),
            ]
        });
        table(&headings, rows)
    }

    fn versions_text(&self) -> String {
        let versions = self.servers.iter().map(|(program, banner)| format!("{program} {}", version_in(banner)));
        format!("Server versions: {}.\n", Vec::from_iter(versions).join(", "))
    }
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&[self.summary_text(), self.matrix_text(), self.explorations_text(), self.versions_text()].concat())
    }
}

/// Extracts the version from the `banner` that a server prints: MinIO's release date, or otherwise the first number
/// that contains a dot. Returns the whole banner if it has neither.
fn version_in(banner: &str) -> &str {
    if let Some((_, release)) = banner.split_once("RELEASE.")
        && let Some((date, _)) = release.split_once('T')
    {
        return date;
    }
    let mut numbers = banner.split(|c: char| !c.is_ascii_digit() && c != '.');
    numbers.find(|number| number.trim_matches('.').contains('.')).unwrap_or(banner)
}

/// Returns `items` as a wrapped Markdown list, followed by an empty line.
fn list(items: impl Iterator<Item = String>) -> String {
    let options = textwrap::Options::new(LINE_WIDTH).initial_indent("- ").subsequent_indent("  ");
    items.map(|item| textwrap::fill(&item, &options) + "\n").collect::<String>() + "\n"
}

/// Returns an aligned Markdown table, followed by an empty line. Returns an empty string if there are no rows.
fn table(headings: &[&str], rows: impl Iterator<Item = Vec<String>>) -> String {
    let mut lines = vec![Vec::from_iter(headings.iter().copied().map(str::to_owned))];
    lines.extend(rows);
    if lines.len() == 1 {
        return String::new();
    }
    let width = |column: usize| lines.iter().map(|line| line[column].chars().count()).max().unwrap_or_default();
    let widths = Vec::from_iter((0..headings.len()).map(width));
    let separator = widths.iter().map(|width| "-".repeat(*width)).collect();
    lines.insert(1, separator);

    let format_line = |line: &Vec<String>| {
        let cells: String = line.iter().zip(&widths).map(|(text, width)| format!(" {text:width$} |")).collect();
        format!("|{cells}\n")
    };
    lines.iter().map(format_line).collect::<String>() + "\n"
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    #[test]
    fn the_pages_show_what_was_measured() {
        let report = Report::published();
        let sections = [report.summary_text(), report.versions_text()];
        let sections = sections.map(|section| ("docs/backends/fault-injection.md", section));
        let pictures = [("docs/images/paused-holder.svg", "S1-redis"), ("docs/images/summary.svg", "summary")];
        let pictures = pictures.map(|(file, name)| (file, report.picture(name).unwrap().into_string()));
        for (page, part) in sections.into_iter().chain(pictures) {
            let text = fs::read_to_string(Report::project().join(page)).unwrap();
            let is_shown = text.replace('\n', " ").contains(&part.replace('\n', " "));
            assert!(!part.is_empty() && is_shown, "{page} does not have this:\n{part}");
        }
    }
}
