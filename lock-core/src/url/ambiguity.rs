//! Detects pasting mistakes in the parts of a URL that select a namespace.
//!
//! Released versions of the client use such text literally. If this version corrected the mistake, upgraded clients
//! would use different locks than older ones. So the parser refuses the text. A user who means it literally can
//! percent-encode it.
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};

use super::display::is_secret;
use crate::LockUrl;
use crate::base::{URL_LIMIT, is_invisible};

/// The options whose value is a single name or path. Only these get all checks, because the options of other backends
/// may be lists or nested URLs.
const SINGLE_VALUED: [&str; 8] =
    ["prefix", "schema", "lock_schema", "ca", "cert", "key", "password_file", "sentinel_password_file"];

/// The characters that separate hosts and options in the syntax of other tools.
const SEPARATORS: [char; 6] = [',', ';', ' ', '&', '?', '|'];

/// The characters that start a command-line flag: a hyphen, or a dash that a word processor has substituted for it.
const DASHES: [char; 3] = ['-', '–', '—'];

pub(super) const QUOTES: [char; 7] = ['"', '\'', '`', '‘', '’', '“', '”'];

/// A probable mistake, with the character that indicates it.
#[derive(Clone, Copy)]
pub(super) enum Ambiguity {
    Space,
    Invisible(char),
    Quote(char),
    Stray(char),
    Variable(char),
    SecondUrl,
    HostList(char),
    MisplacedOption(char),
}

impl Ambiguity {
    /// Checks a path before it is percent-decoded.
    pub(super) fn in_path(path: &str, has_hosts: bool) -> Option<Self> {
        if let Some(ambiguity) = Self::in_single_value(path, has_hosts) {
            return Some(ambiguity);
        }
        if has_hosts && let Some(separator) = path.chars().find(|c| matches!(c, ',' | ';' | '，')) {
            return Some(Self::HostList(separator));
        }
        if path.contains("://") {
            return Some(Self::SecondUrl);
        }
        path.split('/').find_map(Self::find_blank)
    }

    /// Checks the value of an option before it is percent-decoded.
    pub(super) fn in_option(name: &str, value: &str) -> Option<Self> {
        if SINGLE_VALUED.contains(&name) {
            // An option gets the same checks as a path that follows hosts.
            let has_hosts = true;
            if let Some(ambiguity) = Self::in_single_value(value, has_hosts) {
                return Some(ambiguity);
            }
        }
        Self::find_blank(value)
    }

    fn in_single_value(text: &str, has_hosts: bool) -> Option<Self> {
        Self::find_second_item(text, has_hosts)
            .or_else(|| Self::find_stray_punctuation(text))
            .or_else(|| Self::find_variable(text))
    }

    /// Finds an invisible character, or a leading or trailing space.
    fn find_blank(text: &str) -> Option<Self> {
        if let Some(invisible) = text.chars().find(|c| is_invisible(*c)) {
            return Some(Self::Invisible(invisible));
        }
        if text.starts_with(' ') || text.ends_with(' ') {
            return Some(Self::Space);
        }
        None
    }

    /// Finds a separator that is followed by something that looks like an option or a second location.
    fn find_second_item(text: &str, has_hosts: bool) -> Option<Self> {
        let mut items = text.split(SEPARATORS);
        let first = items.next()?;
        let separators = text.chars().filter(|c| SEPARATORS.contains(c));
        for (separator, item) in separators.zip(items) {
            let word = item.split_once('/').map_or(item, |(before_slash, _)| before_slash);

            if let Some((name, _)) = word.split_once('=') {
                // A list of labels, such as `env=prod,team=a`, is one valid name and not a misplaced option.
                let is_label = separator == ',' && first.contains('=') && !is_secret(name);
                if !is_label {
                    return Some(Self::MisplacedOption(separator));
                }
            }
            if has_hosts && is_flag(word) {
                return Some(Self::MisplacedOption(separator));
            }

            let is_url = item.contains('/') && word.ends_with(':');
            let is_absolute_path = item.starts_with('/') && separator != ' ';
            if is_url || is_absolute_path {
                return Some(Self::HostList(separator));
            }
            let has_port = word.rsplit_once(':').is_some_and(|(_, port)| port.parse::<u16>().is_ok());
            let repeats_path = first.starts_with('/') && item.ends_with(first);
            if has_hosts && (has_port || repeats_path) {
                return Some(Self::HostList(separator));
            }
        }
        None
    }

    /// Finds a quotation mark at either end, or a trailing separator or backslash escape.
    fn find_stray_punctuation(text: &str) -> Option<Self> {
        let first = text.chars().next()?;
        let last = text.chars().next_back()?;
        if QUOTES.contains(&first) {
            Some(Self::Quote(first))
        } else if QUOTES.contains(&last) {
            Some(Self::Quote(last))
        } else if matches!(last, ',' | ';' | '&' | '?' | '\\') {
            Some(Self::Stray(last))
        } else if text.ends_with(r"\n") {
            Some(Self::Stray('\\'))
        } else {
            None
        }
    }

    /// Finds an unexpanded variable: `$NAME`, `${NAME}`, `$(NAME)`, `<name>` or `{{name}}`.
    fn find_variable(text: &str) -> Option<Self> {
        let starts_name = |c: char| c.is_ascii_alphabetic() || "{(".contains(c);
        if text.split('$').skip(1).any(|after_dollar| after_dollar.starts_with(starts_name)) {
            return Some(Self::Variable('$'));
        }
        if text.split('/').any(|part| part.starts_with('<') && part.ends_with('>')) {
            return Some(Self::Variable('<'));
        }
        if text.contains("{{") {
            return Some(Self::Variable('{'));
        }
        None
    }

    /// Returns the message for this mistake in a `part` of `url`.
    pub(super) fn explain(self, part: &str, url: &LockUrl) -> String {
        let (character, cause) = match self {
            Self::Space => (' ', "a leading or trailing space; remove it".to_owned()),
            Self::Invisible(c) => (c, format!("the invisible character U+{:04X}; remove it", u32::from(c))),
            Self::Quote(c) => (c, "a quotation mark; remove it".to_owned()),
            Self::Stray(c) => (c, format!("a stray '{c}' at its end; remove it")),
            Self::Variable(c) => (c, "an unexpanded variable; substitute its value".to_owned()),
            Self::SecondUrl => (':', "a second URL; remove it".to_owned()),
            Self::HostList(c) if url.hosts.is_empty() => (c, format!("a list separated by {c:?}; name one location")),
            Self::HostList(c) => (c, format!("a list separated by {c:?}; put all hosts before one path")),
            Self::MisplacedOption(c) => (c, format!("an option after {c:?}; write options as ?name=value&name=value")),
        };
        let encoded = utf8_percent_encode(&character.to_string(), NON_ALPHANUMERIC).to_string();
        let message = format!("{part} has {cause}; to use the text literally, write {encoded} for {character:?}");
        match literal_form(url) {
            Some(encoded_url) => format!("{message} ({encoded_url})"),
            None => message,
        }
    }
}

fn is_flag(word: &str) -> bool {
    word.strip_prefix(DASHES).is_some_and(|name| !name.is_empty())
}

/// Returns `url` in its percent-encoded form, for the user to copy. Returns `None` if the namespace cannot be shown in
/// full, because a URL with only part of the namespace would select different locks.
fn literal_form(url: &LockUrl) -> Option<String> {
    let mut values = url.options().map(|(_, value)| value).chain([url.path()]);
    if !values.all(has_only_addresses) {
        return None;
    }
    let text = format!("{url:#}");
    if text.len() <= URL_LIMIT { Some(text) } else { None }
}

/// Splits `value` at separators, and returns whether all items after the first look like hosts, paths or URLs. Any
/// other item could be a misplaced credential, which must not be shown.
fn has_only_addresses(value: &str) -> bool {
    let items = value.split(|c| SEPARATORS.contains(&c) || is_invisible(c));
    items.skip(1).all(looks_like_address)
}

fn looks_like_address(item: &str) -> bool {
    let has_only_address_characters = item.chars().all(|c| c.is_alphanumeric() || "-._/:[]".contains(c));
    let has_only_valid_ports = item.split('/').all(|part| match part.rsplit_once(':') {
        Some((_, port)) => port.is_empty() || port.parse::<u16>().is_ok(),
        None => true,
    });
    has_only_address_characters && has_only_valid_ports && !is_flag(item) && !is_secret(item.trim_end_matches(':'))
}
