//! Formatting of untrusted text for terminals and logs.

/// Returns whether `c` has no visible glyph of its own. The ASCII space and ordinary combining marks count as visible.
///
/// This decides which URLs are valid, so it does not use `escape_debug`, whose rules change with the Rust version.
pub fn is_invisible(c: char) -> bool {
    match c {
        _ if c.is_ascii() => c.is_control(),
        // Format characters, such as the soft hyphen, joiners and bidirectional marks.
        '\u{ad}' | '\u{600}'..='\u{605}' | '\u{61c}' | '\u{6dd}' | '\u{70f}' | '\u{890}' | '\u{891}' => true,
        '\u{8e2}' | '\u{200b}'..='\u{200f}' | '\u{202a}'..='\u{202e}' | '\u{2060}'..='\u{206f}' => true,
        '\u{feff}' | '\u{fff0}'..='\u{fffb}' | '\u{110bd}' | '\u{110cd}' | '\u{13430}'..='\u{1343f}' => true,
        '\u{1bca0}'..='\u{1bca3}' | '\u{1d173}'..='\u{1d17a}' => true,
        // Fillers, variation selectors and the blank braille pattern.
        '\u{34f}' | '\u{115f}' | '\u{1160}' | '\u{17b4}' | '\u{17b5}' | '\u{180b}'..='\u{180f}' => true,
        '\u{2800}' | '\u{3164}' | '\u{fe00}'..='\u{fe0f}' | '\u{ffa0}' => true,
        // Private use and noncharacters. The last three planes also have the tags, and more variation selectors.
        '\u{e000}'..='\u{f8ff}' | '\u{fdd0}'..='\u{fdef}' | '\u{e0000}'.. => true,
        // Each plane ends with two more noncharacters.
        _ if u32::from(c) % 0x1_0000 >= 0xfffe => true,
        _ => c.is_control() || c.is_whitespace(),
    }
}

/// Escapes invisible characters and backslashes.
pub fn printable(text: &str) -> String {
    visible(&text.replace('\\', r"\\"))
}

/// Escapes invisible characters only. It suits a whole message, whose parts may already be escaped or quoted.
pub fn visible(text: &str) -> String {
    let mut escaped = String::with_capacity(text.len());
    for c in text.chars() {
        if is_invisible(c) { escaped.extend(c.escape_default()) } else { escaped.push(c) }
    }
    escaped
}

/// Replaces control characters with spaces, and escapes the other invisible characters.
pub(crate) fn one_line(text: &str) -> String {
    visible(&text.replace(char::is_control, " "))
}

/// Formats `text` as one word of a suggested command, which a POSIX shell passes on unchanged.
pub fn shell_word(text: &str) -> String {
    let is_plain = |c: char| c.is_ascii_alphanumeric() || "_-+.,:/@%".contains(c);
    if !text.is_empty() && text.chars().all(is_plain) {
        return text.to_owned();
    }
    if !text.contains(is_invisible) {
        return format!("'{}'", text.replace('\'', r"'\''"));
    }
    // Only this form has escapes. A quote is escaped in octal too, so that a shell without this form still finds the
    // end of the word.
    let mut word = "$'".to_owned();
    for c in text.chars() {
        if is_invisible(c) || c == '\'' || c == '\\' {
            word.extend(c.encode_utf8(&mut [0; 4]).bytes().map(|byte| format!("\\{byte:03o}")));
        } else {
            word.push(c);
        }
    }
    word + "'"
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
    use unicode_properties::{GeneralCategory, GeneralCategoryGroup, UnicodeGeneralCategory};

    use super::*;

    #[test]
    fn the_invisible_characters_agree_with_the_unicode_categories() {
        let is_blank = |c: char| {
            "\u{34f}\u{115f}\u{1160}\u{17b4}\u{17b5}\u{2800}\u{3164}\u{ffa0}".contains(c)
                || matches!(c, '\u{180b}'..='\u{180f}' | '\u{fe00}'..='\u{fe0f}' | '\u{e0100}'..='\u{e01ef}')
        };
        for c in ('\0'..=char::MAX).filter(|c| c.general_category() != GeneralCategory::Unassigned) {
            let expected = match c.general_category_group() {
                GeneralCategoryGroup::Separator | GeneralCategoryGroup::Other => c != ' ',
                _ => is_blank(c),
            };
            assert_eq!(is_invisible(c), expected, "{}", c.escape_unicode());
        }
    }

    #[test]
    fn the_noncharacters_at_the_end_of_each_plane_are_invisible() {
        for code in (0..=16).flat_map(|plane| [0xfffe, 0xffff].map(|offset| plane * 0x1_0000 + offset)) {
            assert!(is_invisible(char::from_u32(code).unwrap()), "{code:x}");
        }
        assert!(!is_invisible('\u{fffd}'));
    }

    #[test]
    fn only_invisible_characters_and_backslashes_are_escaped() {
        for text in ["हिंदी ताला", "กุญแจล็อค", "e\u{301}", "🔒", r#"it's "é""#]
        {
            assert_eq!(printable(text), text);
        }
        assert_eq!(printable("\u{1b}\u{9b}\u{a0}\u{202e}\u{3164}\n\\"), r"\u{1b}\u{9b}\u{a0}\u{202e}\u{3164}\n\\");
        assert_eq!(quoted(r#"a"\"#), r#""a\"\\""#);
    }

    #[test]
    fn a_message_is_escaped_only_once() {
        let message = one_line("a\\b\n\u{2028}\u{202e}");
        assert_eq!(message, r"a\b \u{2028}\u{202e}");
        assert_eq!([one_line(&message), visible(&message)], [message.clone(), message]);
    }

    #[test]
    #[cfg(unix)]
    fn a_shell_passes_a_word_on_unchanged() {
        assert_eq!(shell_word("job-1/permit/0"), "job-1/permit/0");
        for text in ["", "a b", "$(echo X)", "`echo X`", "it's", r#"\"!"#, "~", "*", "é", "'\u{202e}1$(echo X)\\\n"] {
            let word = shell_word(text);
            assert_eq!(visible(&word), word);
            let script = format!("printf '<%s>' {word}");
            let output = std::process::Command::new("bash").args(["-c", &script]).output().unwrap();
            assert_eq!(String::from_utf8(output.stdout).unwrap(), format!("<{text}>"));
        }
    }
}
