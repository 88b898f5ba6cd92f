//! Parses the files in `~/.aws`.
//!
//! The syntax is that of Python's `configparser`, which the AWS CLI uses. The parsers of the AWS SDKs are unsuitable:
//! they reject indented keys, and truncate a `credential_process` at " ;".
use std::collections::HashMap;
use std::io;
use std::path::Path;
use std::sync::Arc;

use lock_core::Result;
use lock_core::internal::{read_large_text, show_path};

use crate::error::invalid;

/// The most sections and keys that a file may have in all. A profile has about five.
const MAX_ENTRIES: usize = 200_000;

/// The size limit for a line, together with the lines that continue it.
const MAX_ENTRY_MIB: usize = 1;

/// Values by their keys in lower case.
type Values = HashMap<String, String>;

pub(crate) struct Section {
    values: Values,
    /// The values of `[DEFAULT]`, which apply to each section that lacks them.
    defaults: Arc<Values>,
}

impl Section {
    pub(crate) fn get(&self, key: &str) -> Option<&str> {
        self.values.get(key).or_else(|| self.defaults.get(key)).map(String::as_str)
    }

    pub(crate) fn has(&self, key: &str) -> bool {
        self.get(key).is_some()
    }
}

struct InvalidLine {
    number: usize,
    reason: String,
}

/// A section as it stands in the file.
struct RawSection<'a> {
    header: &'a str,
    entries: Vec<(String, String)>,
}

/// Returns the sections of a file, each with the text between its brackets. As in the AWS CLI, a file that this user
/// cannot open is treated as empty.
pub(crate) fn read(path: &Path) -> Result<Vec<(String, Section)>> {
    use io::ErrorKind::{IsADirectory, NotADirectory, NotFound, PermissionDenied};

    let text = match read_large_text(path) {
        Ok(text) => text,
        Err(error) if matches!(error.kind(), IsADirectory | NotADirectory | NotFound | PermissionDenied) => {
            return Ok(Vec::new());
        }
        Err(error) => return Err(invalid(format!("cannot read {}: {error}", show_path(path)))),
    };
    match parse(&text.replace("\r\n", "\n")) {
        Ok(sections) => Ok(apply_defaults(sections)),
        Err(InvalidLine { number, reason }) => {
            Err(invalid(format!("invalid line {number} in {}: {reason}", show_path(path))))
        }
    }
}

/// Looks up `key` in a value that consists of `KEY = VALUE` lines, such as the value of `s3` in a `[services NAME]`
/// section.
pub(crate) fn nested<'a>(value: &'a str, key: &str) -> Option<&'a str> {
    let mut settings = value.lines().filter_map(|line| line.split_once('='));
    settings.find(|(name, _)| name.trim() == key).map(|(_, value)| value.trim())
}

fn parse(text: &str) -> Result<Vec<RawSection<'_>>, InvalidLine> {
    let mut sections: Vec<RawSection<'_>> = Vec::new();
    let mut entry_count = 0;
    let mut entry_size = 0;
    // A line that is indented further than the section's last key continues that key's value.
    let mut key_indentation = 0;
    for (index, line) in text.split(['\r', '\n']).enumerate() {
        let refuse = |reason: &str| InvalidLine { number: index + 1, reason: reason.to_owned() };
        let malformed = || refuse("expected [NAME] or KEY = VALUE");
        let indentation = line.chars().take_while(|character| character.is_whitespace()).count();
        let line = line.trim();
        if line.is_empty() || line.starts_with(['#', ';']) {
            continue;
        }

        if indentation > key_indentation
            && let Some((_, value)) = sections.last_mut().and_then(|section| section.entries.last_mut())
        {
            value.extend(["\n", line]);
            entry_size += 1 + line.len();
        } else {
            if let Some(header) = parse_header(line) {
                sections.push(RawSection { header, entries: Vec::new() });
            } else {
                let (key, value) = line.split_once(['=', ':']).ok_or_else(malformed)?;
                let section = sections.last_mut().ok_or_else(malformed)?;
                section.entries.push((key.trim().to_lowercase(), value.trim().to_owned()));
                key_indentation = indentation;
            }
            entry_count += 1;
            entry_size = line.len();
        }

        if entry_count > MAX_ENTRIES {
            return Err(refuse(&format!("too many sections and keys: the limit is {MAX_ENTRIES}")));
        }
        if entry_size > MAX_ENTRY_MIB * 1024 * 1024 {
            return Err(refuse(&format!("the name or the value is too long: the limit is {MAX_ENTRY_MIB} MiB")));
        }
    }
    Ok(sections)
}

fn parse_header(line: &str) -> Option<&str> {
    let (header, _) = line.strip_prefix('[')?.rsplit_once(']')?;
    Some(header)
}

/// Replaces the sections named `DEFAULT` with a reference to their values from each other section.
fn apply_defaults(sections: Vec<RawSection<'_>>) -> Vec<(String, Section)> {
    let (defaults, others): (Vec<_>, Vec<_>) = sections.into_iter().partition(|section| section.header == "DEFAULT");
    let defaults = Arc::new(Values::from_iter(defaults.into_iter().flat_map(|section| section.entries)));
    let with_defaults = |RawSection { header, entries }| {
        (header.to_owned(), Section { values: Values::from_iter(entries), defaults: Arc::clone(&defaults) })
    };
    others.into_iter().map(with_defaults).collect()
}
