//! A report as text, which is also Markdown.
use std::fmt;

use crate::outcome::Outcome;
use crate::report::{Cell, Report, UNTESTED, UNTESTED_MEANING};
use crate::scenarios::title;
use crate::summary::HEADINGS;

impl Report {
    fn summary_text(&self) -> String {
        table(&HEADINGS, self.summary().iter().map(|row| row.texts().into()))
    }

    /// Has a row for each scenario, and a column for each deployment.
    fn matrix_text(&self) -> String {
        let (scenarios, deployments) = self.rows_and_columns();
        let rows = scenarios.iter().map(|id| {
            let cells = deployments.iter().map(|name| self.cell(id, name).map(Cell::says).unwrap_or_default());
            [format!("{} ({id})", title(id))].into_iter().chain(cells).collect()
        });
        let mut text = table(&[&[""], &deployments[..]].concat(), rows);
        if text.is_empty() {
            return text;
        }
        let notation = [
            ("(2/5)", "the outcome occurred in only 2 of 5 trials"),
            ("1.2 s", "longest time without a holder while a client was waiting (median; shown from 0.5 s)"),
            (UNTESTED, UNTESTED_MEANING),
            ("–", "not applicable to this deployment"),
        ];
        let outcomes =
            Outcome::ALL.map(Outcome::says).into_iter().filter(|(word, _)| text.contains(&format!("| {word}")));
        for (word, meaning) in Vec::from_iter(outcomes.chain(notation)) {
            text += &format!("- **{word}**: {meaning}\n");
        }
        for cell in self.cells.iter().filter(|cell| !cell.troubles.is_empty()) {
            text += &format!("- **?**: {} on {}: {}\n", cell.scenario, cell.backend, cell.troubles.join("; "));
        }
        text + &format!("\nTrials per cell: {}. TTL: {} ms. Seed: {}.\n\n", self.trials, self.ttl_ms, self.seed)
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

    fn sections(&self) -> [String; 4] {
        [self.summary_text(), self.matrix_text(), self.explorations_text(), self.versions_text()]
    }
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.sections().concat())
    }
}

/// Returns the first dotted number or MinIO release date in what a server prints as its version, or else all of it.
fn version_in(banner: &str) -> &str {
    if let Some((date, _)) = banner.split_once("RELEASE.").and_then(|(_, release)| release.split_once('T')) {
        return date;
    }
    let mut numbers = banner.split(|sign: char| !sign.is_ascii_digit() && sign != '.');
    numbers.find(|number| number.trim_matches('.').contains('.')).unwrap_or(banner)
}

/// Returns an aligned table and an empty line, or nothing if there are no rows.
fn table(headings: &[&str], rows: impl Iterator<Item = Vec<String>>) -> String {
    let mut lines = vec![Vec::from_iter(headings.iter().copied().map(str::to_owned))];
    lines.extend(rows);
    if lines.len() == 1 {
        return String::new();
    }
    let width = |column: usize| lines.iter().map(|line| line[column].chars().count()).max().unwrap_or_default();
    let widths = Vec::from_iter((0..headings.len()).map(width));
    lines.insert(1, widths.iter().map(|width| "-".repeat(*width)).collect());
    let format = |line: &Vec<String>| {
        let cells: String = line.iter().zip(&widths).map(|(text, width)| format!(" {text:width$} |")).collect();
        format!("|{cells}\n")
    };
    lines.iter().map(format).collect::<String>() + "\n"
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    #[test]
    fn the_pages_show_what_was_measured() {
        let report = Report::published();
        let sections = report.sections().map(|section| ("docs/fault-injection.md", section));
        let pictures = [("docs/paused-holder.svg", "S1-redis"), ("docs/summary.svg", "summary")];
        let pictures = pictures.map(|(file, name)| (file, report.picture(name).unwrap().into_string()));
        for (page, part) in sections.into_iter().chain(pictures) {
            let text = fs::read_to_string(Report::project().join(page)).unwrap();
            let is_shown = text.replace('\n', " ").contains(&part.replace('\n', " "));
            assert!(!part.is_empty() && is_shown, "{page} does not have this:\n{part}");
        }
    }
}
