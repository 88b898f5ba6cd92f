//! Splits a section's header or a command line into words.
//!
//! The rules are those of Python's `shlex.split`, which the AWS CLI uses. Unlike in a shell, `#` starts no comment, and
//! within double quotes a backslash escapes only `"` and `\`. As in a shell, a backslash can continue a line.

/// Returns `None` if a quote or an escape is incomplete.
pub(crate) fn split(text: &str) -> Option<Vec<String>> {
    let mut words = Vec::new();
    // A word can be empty, as `""` is. So this is `None` between words.
    let mut word: Option<String> = None;
    let mut quote = None;
    let mut characters = text.chars();
    while let Some(character) = characters.next() {
        match (quote, character) {
            (None, ' ' | '\t' | '\n') => words.extend(word.take()),
            (None, '"' | '\'') => {
                quote = Some(character);
                word.get_or_insert_default();
            }
            (Some(opening), _) if character == opening => quote = None,
            (None | Some('"'), '\\') => match characters.next()? {
                '\n' => {}
                next if quote.is_none() || matches!(next, '"' | '\\') => word.get_or_insert_default().push(next),
                next => word.get_or_insert_default().extend(['\\', next]),
            },
            _ => word.get_or_insert_default().push(character),
        }
    }
    words.extend(word);
    if quote.is_none() { Some(words) } else { None }
}

#[cfg(test)]
mod tests {
    use super::split;

    #[test]
    fn the_words_are_those_of_python() {
        for (text, words) in [
            (" a\t#b\nc ", &["a", "#b", "c"][..]),
            (r#"'' a"b c"'d' """#, &["", "ab cd", ""]),
            (r#"\$ \  '\' "\$\`\"\\" "'" '"'"#, &["$", " ", r"\", r#"\$\`"\"#, "'", "\""]),
        ] {
            assert_eq!(split(text).unwrap(), words);
        }
        for text in ["'a", "\"a", r"a\", r#""a\""#] {
            assert_eq!(split(text), None, "{text}");
        }
    }

    #[test]
    fn a_backslash_continues_a_line() {
        assert_eq!(split("a \\\nb").unwrap(), ["a", "b"]);
    }
}
