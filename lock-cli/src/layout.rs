//! Arranges text in columns and wrapped lines.
use textwrap::core::Word;
use textwrap::{Options, WordSplitter};
use unicode_width::UnicodeWidthStr;

/// The space between two columns.
pub(crate) const GAP: usize = 2;

/// Returns the width of each column's widest cell.
pub(crate) fn column_widths(rows: &[Vec<String>]) -> Vec<usize> {
    let columns = rows.iter().map(Vec::len).max().unwrap_or(0);
    let width = |column: usize| rows.iter().filter_map(|row| row.get(column)).map(|cell| cell.width()).max();
    (0..columns).map(|column| width(column).unwrap_or(0)).collect()
}

/// Returns one line of a table whose columns have these widths.
pub(crate) fn line(cells: &[String], widths: &[usize]) -> String {
    let mut text = String::new();
    for (cell, width) in cells.iter().zip(widths) {
        let padding = width.saturating_sub(cell.width()) + GAP;
        text.push_str(cell);
        text.push_str(&" ".repeat(padding));
    }
    format!("{}\n", text.trim_end())
}

/// Arranges `rows` in columns, each as wide as its widest cell.
pub(crate) fn table(rows: &[Vec<String>]) -> String {
    let widths = column_widths(rows);
    rows.iter().map(|row| line(row, &widths)).collect()
}

/// Returns `prefix` followed by `text`. If `width` is set, the text is wrapped, and each continuation line is indented
/// by the width of the prefix.
pub(crate) fn wrap(prefix: &str, text: &str, width: Option<usize>) -> String {
    let Some(width) = width else { return format!("{prefix}{text}\n") };
    let indent = " ".repeat(prefix.width());
    // Do not break at hyphens, so that a host name or a capability's value stays on one line.
    let options = Options::new(width).word_splitter(WordSplitter::NoHyphenation);
    textwrap::fill(text, options.initial_indent(prefix).subsequent_indent(&indent)) + "\n"
}

/// Splits `text` into lines of `width`. Unlike [`wrap`], it keeps every space.
pub(crate) fn split(text: &str, width: usize) -> String {
    Word::from(text).break_apart(width).map(|piece| format!("{}{}\n", piece.word, piece.whitespace)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn columns_are_as_wide_as_they_must_be() {
        let long = "x".repeat(50);
        let rows = [["NAME", "X"], ["é", "yy"], [&long, ""]].map(|row| row.map(str::to_owned).to_vec());
        assert_eq!(table(&rows), format!("{:52}X\n{:52}yy\n{long}\n", "NAME", "é"));
    }

    #[test]
    fn a_split_name_keeps_its_spaces() {
        assert_eq!(split("ab cd 锁e ", 3), "ab \ncd \n锁e \n");
    }

    #[test]
    fn combining_marks_and_wide_characters_keep_columns_aligned() {
        let rows = [["ล็อค", "1"], ["锁", "2"], ["abcd", "3"]].map(|row| row.map(str::to_owned).to_vec());
        assert_eq!(table(&rows), "ล็อค   1\n锁    2\nabcd  3\n");
    }
}
