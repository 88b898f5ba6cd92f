//! Detects pasting mistakes in the parts of a URL that select a namespace.
//!
//! Released clients use such text literally. Correcting it would move upgraded clients to other locks, so it is
//! refused, and its percent-encoded form keeps the literal meaning.
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};

use super::display::is_secret;
use crate::LockUrl;
use crate::util::{URL_LIMIT, is_invisible};

/// The options whose value is a single name or path. Those of other backends may be lists or nested URLs.
const SINGLE_VALUED: [&str; 8] =
    ["prefix", "schema", "lock_schema", "ca", "cert", "key", "password_file", "sentinel_password_file"];

/// The characters that separate hosts and options in the syntax of other tools.
const SEPARATORS: [char; 6] = [',', ';', ' ', '&', '?', '|'];

/// The start of a command-line flag, also after a word processor has replaced it.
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
        let list = path.chars().find(|c| has_hosts && matches!(c, ',' | ';' | '，')).map(Self::HostList);
        let url = path.contains("://").then_some(Self::SecondUrl);
        Self::in_single_value(path, has_hosts).or(list).or(url).or_else(|| path.split('/').find_map(Self::blank))
    }

    /// Checks the value of an option before it is percent-decoded.
    pub(super) fn in_option(name: &str, value: &str) -> Option<Self> {
        SINGLE_VALUED.contains(&name).then(|| Self::in_single_value(value, true)).flatten().or(Self::blank(value))
    }

    fn blank(text: &str) -> Option<Self> {
        let space = (text.starts_with(' ') || text.ends_with(' ')).then_some(Self::Space);
        text.chars().find(|c| is_invisible(*c)).map(Self::Invisible).or(space)
    }

    fn in_single_value(text: &str, has_hosts: bool) -> Option<Self> {
        Self::second_item(text, has_hosts).or_else(|| Self::at_ends(text)).or_else(|| Self::variable(text))
    }

    fn second_item(text: &str, has_hosts: bool) -> Option<Self> {
        let mut items = text.split(SEPARATORS);
        let first = items.next()?;
        text.chars().filter(|c| SEPARATORS.contains(c)).zip(items).find_map(|(separator, item)| {
            let word = item.split('/').next()?;
            // `env=prod,team=a` is a single name.
            let is_label = |name: &str| separator == ',' && first.contains('=') && !is_secret(name);
            let is_option = word.split_once('=').is_some_and(|(name, _)| !is_label(name));
            if is_option || (has_hosts && is_flag(word)) {
                return Some(Self::MisplacedOption(separator));
            }
            let is_location = word != item && (word.ends_with(':') || (word.is_empty() && separator != ' '));
            let has_port = word.rsplit_once(':').is_some_and(|(_, port)| port.parse::<u16>().is_ok());
            let repeats_path = first.starts_with('/') && item.ends_with(first);
            (is_location || (has_hosts && (has_port || repeats_path))).then_some(Self::HostList(separator))
        })
    }

    fn at_ends(text: &str) -> Option<Self> {
        match (text.chars().next()?, text.chars().next_back()?) {
            (quote, _) | (_, quote) if QUOTES.contains(&quote) => Some(Self::Quote(quote)),
            (_, last @ (',' | ';' | '&' | '?' | '\\')) => Some(Self::Stray(last)),
            _ => text.ends_with(r"\n").then_some(Self::Stray('\\')),
        }
    }

    fn variable(text: &str) -> Option<Self> {
        let starts_name = |c: char| c.is_ascii_alphabetic() || "{(".contains(c);
        let shell = text.split('$').skip(1).any(|rest| rest.starts_with(starts_name)).then_some('$');
        let placeholder = text.split('/').any(|part| part.starts_with('<') && part.ends_with('>')).then_some('<');
        shell.or(placeholder).or(text.contains("{{").then_some('{')).map(Self::Variable)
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
        let literal = literal_form(url).map(|url| format!(" ({url})")).unwrap_or_default();
        format!("{part} has {cause}; to use the text literally, write {encoded} for {character:?}{literal}")
    }
}

fn is_flag(word: &str) -> bool {
    word.strip_prefix(DASHES).is_some_and(|name| !name.is_empty())
}

/// Returns `url` percent-encoded, if its namespace can be shown in full. A part of it would select other locks.
fn literal_form(url: &LockUrl) -> Option<String> {
    let mut values = url.options().map(|(_, value)| value).chain([url.path()]);
    values.all(has_only_addresses).then(|| format!("{url:#}")).filter(|text| text.len() <= URL_LIMIT)
}

/// Returns whether all items after the first look like hosts, paths or URLs. Others could be misplaced credentials.
fn has_only_addresses(value: &str) -> bool {
    let is_port = |text: &str| text.is_empty() || text.parse::<u16>().is_ok();
    value.split(|c| SEPARATORS.contains(&c) || is_invisible(c)).skip(1).all(|item| {
        item.chars().all(|c| c.is_alphanumeric() || "-._/:[]".contains(c))
            && item.split('/').filter_map(|part| part.rsplit_once(':')).all(|(_, port)| is_port(port))
            && !is_flag(item)
            && !is_secret(item.trim_end_matches(':'))
    })
}
