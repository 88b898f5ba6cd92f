//! Keeps a secret out of an error in which the server echoes it.
use crate::Error;
use crate::util::MASK;

/// From this many bytes on, the start of a secret counts as an echo that the server has truncated.
const SIGNIFICANT_PREFIX: usize = 8;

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
    if scrubbed == message { error } else { error.reworded(scrubbed) }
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
