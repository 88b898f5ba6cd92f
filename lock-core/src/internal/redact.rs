//! Keeps secrets out of messages that quote the user's input or a server's response.
use std::path::Path;

use super::text::{printable, quoted, truncate};
use crate::Error;

/// What is shown instead of a secret.
pub const MASK: &str = "***";

/// The maximum number of characters of an excerpt.
const EXCERPT_LIMIT: usize = 200;

/// The maximum number of characters of a URL, path or key in an error.
pub const URL_LIMIT: usize = 500;

/// From this many bytes on, the start of a secret counts as an echo that the server has truncated.
const SIGNIFICANT_PREFIX: usize = 8;

/// Returns the part of a rejected value that an error may show: its first word, number or path. The rest could be a
/// misplaced URL or `name=value` pair, and is masked. So is any value with an `@`, which may follow a password.
pub fn excerpt(value: &str) -> String {
    if value.contains('@') {
        return MASK.to_owned();
    }
    let is_separator = |c: char| !c.is_alphanumeric() && !"-_./~+".contains(c);
    let start = value.split_inclusive(is_separator).next().unwrap_or_default();
    printable(&truncate(start, EXCERPT_LIMIT)) + if start == value { "" } else { MASK }
}

/// Returns a configured path in quotes. A relative one that does not exist could be a URL or the file's intended
/// contents, so at most an [`excerpt`] of it is shown.
pub fn show_path(path: &Path) -> String {
    let text = path.to_string_lossy();
    let may_be_base64 = text.len() > 16 && text.contains(char::is_uppercase) && !text.contains('.');
    match text.as_ref() {
        text if path.exists() || (path.is_absolute() && !after_drive(text).contains(['=', ':'])) => {
            quoted(&truncate(text, EXCERPT_LIMIT))
        }
        _ if may_be_base64 => quoted(MASK),
        text => format!("\"{}\"", excerpt(text)),
    }
}

/// Strips the drive of an absolute path on Windows, whose colon does not make it a URL.
fn after_drive(path: &str) -> &str {
    path.split_once(':').filter(|(drive, _)| cfg!(windows) && drive.len() == 1).map_or(path, |(_, rest)| rest)
}

/// Masks `secret` in the error of a request that carried it. If it occurs, the error also loses its source.
pub fn scrub(error: Error, secret: &str) -> Error {
    // `Error::new` has made the same replacement in the message.
    let secret = secret.replace(char::is_control, " ");
    let secret = secret.trim();
    let prefix = (SIGNIFICANT_PREFIX..secret.len()).find_map(|end| secret.get(..end)).unwrap_or(secret);
    let message = error.to_string();
    let mut scrubbed = String::new();
    let mut rest = message.as_str();
    while let Some(start) = rest.find(prefix).filter(|_| !prefix.is_empty()) {
        let (before, echo) = rest.split_at(start);
        let length = echo.chars().zip(secret.chars()).take_while(|(a, b)| a == b).map(|(c, _)| c.len_utf8()).sum();
        let (echo, after) = echo.split_at(length);
        // Masking a short secret inside an ordinary word would reveal it.
        let is_in_word = before.ends_with(char::is_alphanumeric) || after.starts_with(char::is_alphanumeric);
        scrubbed.extend([before, if is_in_word && length < SIGNIFICANT_PREFIX { echo } else { MASK }]);
        rest = after;
    }
    scrubbed.push_str(rest);
    if scrubbed == message { error } else { Error::new(error.kind(), scrubbed) }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ErrorKind;

    #[test]
    fn an_excerpt_is_the_first_word() {
        for (value, shown) in [
            ("/etc/locks.toml", "/etc/locks.toml"),
            ("true\u{200b}", r"true\u{200b}"),
            ("password:hunter2", "password:***"),
            ("1,password=hunter2", "1,***"),
            ("hunter2@host", "***"),
            (&"é".repeat(1000), &format!("{}...", "é".repeat(200))),
        ] {
            assert_eq!(excerpt(value), shown);
        }
    }

    #[test]
    fn a_missing_file_is_named_unless_its_name_could_be_a_secret() {
        for path in ["/my jobs/job@2/ca.pem", "certificates/RootCA.pem"] {
            assert_eq!(show_path(Path::new(path)), quoted(path));
        }
        for path in ["LS0tLS1CRUdJTiBQUklWQVRF", "redis://:hunter2@host"] {
            assert_eq!(show_path(Path::new(path)), quoted(MASK));
        }
    }

    #[test]
    fn whole_and_truncated_echoes_are_scrubbed() {
        for (secret, message, scrubbed) in [
            ("hunter2", "args: 'hunter2' hunter2", "args: '***' ***"),
            ("correct horse battery", "args: 'correct horse ba'", "args: '***'"),
            ("two\nlines", "args: two\nlines", "args: ***"),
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
