//! Keeps secrets out of messages that quote the user's input.
use std::path::Path;

use super::text::{printable, quoted, truncate};

/// What is shown instead of a secret.
pub const MASK: &str = "***";

/// The maximum number of characters of an excerpt.
const EXCERPT_LIMIT: usize = 200;

/// The maximum number of characters of a URL, path or key in an error.
pub const URL_LIMIT: usize = 500;

/// If a text contains one of these strings, the words that follow may be a secret.
const SECRET_MARKERS: [&str; 8] = ["auth", "basic", "bearer", "key", "pass", "pwd", "secret", "token"];

/// Returns the part of a rejected value that an error may show, and masks the rest.
///
/// The value may be a misplaced URL, connection string or command line. The excerpt therefore ends before the first
/// word that may be a secret. It still includes the word, number or path at the start of the value. The exception is a
/// value with text before an `@`, which is masked entirely.
pub fn excerpt(value: &str) -> String {
    if value.chars().skip(1).any(|c| c == '@') {
        return MASK.to_owned();
    }
    let mut end = 0;
    for word in value.split_inclusive(char::is_whitespace) {
        if end > EXCERPT_LIMIT || announces_secret(&value[..end]) || !is_ordinary(word.trim_end()) {
            break;
        }
        end += word.len();
    }
    let leading_word = value.split_inclusive(is_separator).next().unwrap_or_default();
    end = end.max(leading_word.len());
    let shown = printable(&truncate(&value[..end], EXCERPT_LIMIT));
    if end == value.len() { shown } else { shown + MASK }
}

fn is_separator(c: char) -> bool {
    !c.is_alphanumeric() && !"-_./~+".contains(c)
}

/// Returns whether the word after `text` may be the value of a flag, or a password.
fn announces_secret(text: &str) -> bool {
    let is_flag = |word: &str| word.strip_prefix('-').is_some_and(|rest| !rest.starts_with(char::is_numeric));
    let text = text.to_lowercase();
    text.split_whitespace().any(is_flag) || SECRET_MARKERS.iter().any(|marker| text.contains(marker))
}

/// Returns whether `word`, which contains no whitespace, is a plain word, number or path. Quotes or brackets around it
/// are ignored.
fn is_ordinary(word: &str) -> bool {
    let core = word.trim_start_matches(['"', '\'', '(', '[', '{', '$', '@']);
    let core = core.trim_end_matches(['"', '\'', ')', ']', '}', ',', ';']);
    // This also accepts numbers with a separator, such as `1,5s` and `0:30`.
    let is_number = core.trim_end_matches(char::is_lowercase).split([',', ':']).all(|part| part.parse::<u8>().is_ok());
    let is_operator = core.chars().all(|c| "#&|<>*".contains(c));
    // A short flag can have its value attached, as in `-phunter2`.
    let is_flag_with_value = core.starts_with('-') && !core.starts_with("--") && core.len() > 4;
    let is_plain = !core.contains(is_separator) && core.split(|c: char| !c.is_alphanumeric()).all(is_word_or_number);
    (is_number && core.len() <= 10) || is_operator || (is_plain && !is_flag_with_value)
}

/// Returns whether a run of letters and digits is a word, a small number or a duration.
fn is_word_or_number(run: &str) -> bool {
    let length = run.chars().count();
    let is_mixed_case = run.chars().skip(1).any(char::is_uppercase) && run.contains(char::is_lowercase);
    let is_word = run.chars().all(char::is_alphabetic) && !is_mixed_case;
    let is_number = run.starts_with(|c: char| c.is_ascii_digit()) && !run.contains(char::is_uppercase);
    length <= 3 || (is_word && length <= 15) || (is_number && length <= 7)
}

/// Returns whether `user` looks like a typical name of a database role. Any other value may be a misplaced password.
pub fn is_plain_role(user: &str) -> bool {
    !user.contains(char::is_uppercase) && user.split(['_', '-', '.', '@']).all(is_part_of_role)
}

/// Returns whether `run` is a few letters and digits, or a lowercase word that may end in a number.
fn is_part_of_role(run: &str) -> bool {
    if run.len() >= 24 || !run.chars().all(char::is_alphanumeric) {
        return false;
    }
    run.len() <= 7 || run.trim_end_matches(char::is_numeric).chars().all(char::is_lowercase)
}

/// Returns a configured path in quotes, for use in a message. A relative path that does not exist could really be a
/// URL, or the contents that were meant to be in the file. At most an [`excerpt`] of such a path is shown.
pub fn show_path(path: &Path) -> String {
    let text = path.to_string_lossy();
    let is_absolute_path = path.is_absolute() && !after_drive(&text).contains(['=', ':']);
    if path.exists() || is_absolute_path {
        return quoted(&truncate(&text, EXCERPT_LIMIT));
    }
    let word = text.split_whitespace().next().unwrap_or_default();
    let may_be_base64 = word.len() > 16 && word.contains(char::is_uppercase) && !word.contains('.');
    if may_be_base64 { quoted(MASK) } else { format!("\"{}\"", excerpt(&text)) }
}

/// On Windows, strips the drive from an absolute path, so that the drive's colon is not mistaken for that of a URL.
fn after_drive(path: &str) -> &str {
    match path.split_once(':') {
        Some((drive, rest)) if cfg!(windows) && drive.len() == 1 => rest,
        _ => path,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_ordinary_value_is_shown_whole() {
        for value in [
            "/etc/locks.toml",
            "30 secnds",
            "1 h 30min",
            "1,5s",
            "00:00:30",
            "-5 s",
            "30s # per host",
            "${LOCK_TTL}",
            "'30s'",
            "@daily",
            "My App/v2/locks.toml",
            "größere änderung",
            "make test && ls -la",
            "fifo, push",
        ] {
            assert_eq!(excerpt(value), value);
        }
    }

    #[test]
    fn an_excerpt_ends_before_a_possible_secret() {
        for (value, shown) in [
            ("true\u{200b}", r"true\u{200b}"),
            ("user:swordfish", "user:***"),
            ("user:1234", "user:***"),
            ("pw = swordfish", "pw ***"),
            (":swordfish", ":***"),
            ("k9#mQ2$vL8!xZ", "k9#***"),
            ("add_user app Summer!2024", "add_user app ***"),
            ("1,password=hunter2", "1,***"),
            ("1;swordfish", "1;***"),
            ("hunter2@host", "***"),
            ("/0 -a swordfish", "/0 -a ***"),
            ("mysql -pswordfish", "mysql ***"),
            ("redis-cli AUTH swordfish", "redis-cli AUTH ***"),
            ("login hunter2 now", "login ***"),
            ("login sWordFish", "login ***"),
            ("login 5f4dcc3b5aa765d6", "login ***"),
            ("-----BEGIN PRIVATE KEY-----\nabc", "-----BEGIN ***"),
            (&"é".repeat(1000), &format!("{}...", "é".repeat(200))),
        ] {
            assert_eq!(excerpt(value), shown);
        }
    }

    #[test]
    fn a_missing_file_is_named_unless_its_name_could_be_a_secret() {
        for path in ["/my jobs/job@2/ca.pem", "certificates/RootCA.pem", "echo Hello wide world"] {
            assert_eq!(show_path(Path::new(path)), quoted(path));
        }
        for path in ["LS0tLS1CRUdJTiBQUklWQVRF", "redis://:hunter2@host"] {
            assert_eq!(show_path(Path::new(path)), quoted(MASK));
        }
    }
}
