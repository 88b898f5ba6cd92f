//! Formatting of untrusted text for terminals and logs.

/// Returns whether `c` has no visible glyph of its own. The ASCII space and ordinary combining marks count as visible.
pub fn is_invisible(c: char) -> bool {
    match c {
        _ if c.is_ascii() => c.is_control(),
        // Fillers, variation selectors and the blank braille pattern. They are invisible although their Unicode
        // categories count as printable.
        '\u{34f}' | '\u{115f}' | '\u{1160}' | '\u{17b4}' | '\u{17b5}' | '\u{180b}'..='\u{180f}' => true,
        '\u{2800}' | '\u{3164}' | '\u{fe00}'..='\u{fe0f}' | '\u{ffa0}' | '\u{e0100}'..='\u{e01ef}' => true,
        // `str::escape_debug` escapes unprintable characters. It also escapes a combining mark, but only at the start
        // of a string, so put a space before `c`.
        _ => format!(" {c}").escape_debug().nth(1) != Some(c),
    }
}

/// Escapes invisible characters and backslashes.
pub fn printable(text: &str) -> String {
    let mut escaped = String::with_capacity(text.len());
    for c in text.chars() {
        if c == '\\' || is_invisible(c) { escaped.extend(c.escape_default()) } else { escaped.push(c) }
    }
    escaped
}

/// Formats `text` like `Debug`, but keeps the combining marks that scripts such as Devanagari and Thai need.
pub fn quoted(text: &str) -> String {
    format!("\"{}\"", printable(text).replace('"', "\\\""))
}

/// Shortens `text` to at most `limit` characters, and appends an ellipsis if any were removed.
pub fn truncate(text: &str, limit: usize) -> String {
    match text.char_indices().nth(limit) {
        Some((end, _)) => format!("{}...", &text[..end]),
        None => text.to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_invisible_characters_and_backslashes_are_escaped() {
        for text in ["हिंदी ताला", "กุญแจล็อค", "e\u{301}", "🔒", r#"it's "é""#]
        {
            assert_eq!(printable(text), text);
        }
        assert_eq!(printable("\u{1b}\u{9b}\u{a0}\u{202e}\u{3164}\n\\"), r"\u{1b}\u{9b}\u{a0}\u{202e}\u{3164}\n\\");
        assert_eq!(quoted(r#"a"\"#), r#""a\"\\""#);
    }
}
