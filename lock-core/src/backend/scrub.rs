//! Removes a secret from an error message, in case the server has echoed the secret in its response.
use crate::Error;
use crate::base::{MASK, one_line};

/// A server might truncate the secret that it echoes. So text that matches at least this many bytes at the start of the
/// secret also counts as an echo.
const SIGNIFICANT_PREFIX: usize = 8;

/// Masks `secret` in the error of a request that carried it. If anything is masked, the error's source is dropped too,
/// since the source might also contain the secret.
pub fn scrub(error: Error, secret: &str) -> Error {
    // `Error::new` has replaced the invisible characters in the message. Do the same to the secret, so that it still
    // matches.
    let secret = one_line(secret);
    let secret = secret.trim();
    if secret.is_empty() {
        return error;
    }
    let prefix = significant_prefix(secret);
    let message = error.to_string();
    let mut scrubbed = String::new();
    let mut rest = message.as_str();
    while let Some(start) = rest.find(prefix) {
        let (before, from_echo) = rest.split_at(start);
        let (echo, after) = from_echo.split_at(common_prefix_len(from_echo, secret));
        scrubbed.push_str(before);
        let is_in_word = before.ends_with(char::is_alphanumeric) || after.starts_with(char::is_alphanumeric);
        if is_in_word && echo.len() < SIGNIFICANT_PREFIX {
            // Leave the text as it is. If a short secret were masked inside an ordinary word, a reader could infer the
            // secret from the rest of the word.
            scrubbed.push_str(echo);
        } else {
            scrubbed.push_str(MASK);
        }
        rest = after;
    }
    scrubbed.push_str(rest);
    if scrubbed == message { error } else { error.reworded(scrubbed) }
}

/// Returns the shortest prefix that has at least [`SIGNIFICANT_PREFIX`] bytes and ends at a character boundary. If the
/// secret is shorter than that, returns the whole secret.
fn significant_prefix(secret: &str) -> &str {
    (SIGNIFICANT_PREFIX..secret.len()).find_map(|end| secret.get(..end)).unwrap_or(secret)
}

/// Returns the length in bytes of the characters that both strings start with.
fn common_prefix_len(left: &str, right: &str) -> usize {
    let equal_pairs = left.chars().zip(right.chars()).take_while(|(a, b)| a == b);
    equal_pairs.map(|(c, _)| c.len_utf8()).sum()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ErrorKind;

    #[test]
    fn whole_and_truncated_echoes_are_scrubbed() {
        for (secret, message, scrubbed) in [
            ("hunter2", "args: 'hunter2' hunter2", "args: '***' ***"),
            ("correct horse battery", "args: 'correct horse ba'", "args: '***'"),
            ("two\nlines", "args: two\nlines", "args: ***"),
            ("a\u{202e}b\u{a0}c", "args: a\u{202e}b\u{a0}c", "args: ***"),
            ("pässwörtchen", "xpässwörtchenx", "x***x"),
            ("e", "connection refused", "connection refused"),
            ("", "connection refused", "connection refused"),
        ] {
            let error = scrub(Error::new(ErrorKind::Denied, message).with_source(message), secret);
            assert_eq!((error.kind(), error.to_string().as_str()), (ErrorKind::Denied, scrubbed));
            assert_eq!(std::error::Error::source(&error).is_some(), message == scrubbed);
        }
    }
}
