use std::future::pending;
use std::io::{self, Write};
use std::thread;

use lock_core::internal::is_invisible;
use rustix::event::{PollFd, PollFlags, poll};
use rustix::io::retry_on_intr;
use serde_json::Value;
use tokio::sync::oneshot;
use unicode_width::UnicodeWidthStr;

use crate::exit::Failure;

/// Writes a result to standard output. It is no error if the reader has closed it.
pub(crate) fn print(text: &str) -> Result<(), Failure> {
    print_while_read(text).map(drop)
}

/// Like [`print()`], and returns `false` if the reader has closed the output.
pub(crate) fn print_while_read(text: &str) -> Result<bool, Failure> {
    match io::stdout().write_all(text.as_bytes()).and_then(|()| io::stdout().flush()) {
        Ok(()) => Ok(true),
        Err(error) if error.kind() == io::ErrorKind::BrokenPipe => Ok(false),
        Err(error) => Err(Failure::system("cannot write to standard output", &error)),
    }
}

/// Resolves when standard output is a pipe that no process reads any more.
pub(crate) async fn reader_has_gone() {
    let (sender, has_gone) = oneshot::channel();
    // Without requested events, poll returns only for an error or a hangup.
    let _ = thread::Builder::new().spawn(move || {
        if retry_on_intr(|| poll(&mut [PollFd::new(&io::stdout(), PollFlags::empty())], None)).is_ok() {
            let _ = sender.send(());
        }
    });
    if has_gone.await.is_err() {
        pending().await
    }
}

/// Writes a result as JSON, for people too.
pub(crate) fn print_json(value: &Value) -> Result<(), Failure> {
    print(&escape_json(&format!("{value:#}\n")))
}

/// serde_json escapes only C0 controls, but terminals also act on C1 and bidirectional ones. They occur only within
/// strings, where an escape has the same value.
pub(crate) fn escape_json(json: &str) -> String {
    let mut text = String::new();
    for c in json.chars() {
        if c != '\n' && is_invisible(c) {
            text.extend(c.encode_utf16(&mut [0; 2]).iter().map(|unit| format!("\\u{unit:04x}")));
        } else {
            text.push(c);
        }
    }
    text
}

/// The widest a column gets. A longer cell, a long name for example, is shown whole and shifts its own row only.
const WIDEST: usize = 40;

/// Arranges `rows` in columns, each as wide as its widest cell, within reason.
pub(crate) fn table(rows: &[Vec<String>]) -> String {
    let columns = rows.iter().map(Vec::len).max().unwrap_or(0);
    let width = |column: usize| rows.iter().filter_map(|row| row.get(column)).map(|cell| cell.width()).max();
    let widths: Vec<usize> = (0..columns).map(|column| width(column).unwrap_or(0).min(WIDEST)).collect();
    let line = |row: &Vec<String>| {
        let cells =
            row.iter().zip(&widths).map(|(cell, width)| cell.clone() + &" ".repeat(width.saturating_sub(cell.width())));
        format!("{}\n", cells.collect::<Vec<_>>().join("  ").trim_end())
    };
    rows.iter().map(line).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn columns_are_as_wide_as_they_must_be() {
        let rows = [["NAME", "X"], ["é", "yy"], ["longer", ""]].map(|row| row.map(str::to_owned).to_vec());
        assert_eq!(table(&rows), "NAME    X\né       yy\nlonger\n");
    }

    #[test]
    fn combining_marks_and_wide_characters_keep_columns_aligned() {
        let rows = [["ล็อค", "1"], ["锁", "2"], ["abcd", "3"]].map(|row| row.map(str::to_owned).to_vec());
        assert_eq!(table(&rows), "ล็อค   1\n锁    2\nabcd  3\n");
    }

    #[test]
    fn a_long_cell_shifts_its_own_row_only() {
        let long = "x".repeat(WIDEST + 1);
        let rows = [["a", "1"], [&long, "2"]].map(|row| row.map(str::to_owned).to_vec());
        assert_eq!(table(&rows), format!("a{}  1\n{long}  2\n", " ".repeat(WIDEST - 1)));
    }
}
