//! Parses the files in `~/.aws`.
//!
//! The syntax is that of Python's `configparser`, which the AWS CLI uses. The parsers of the AWS SDKs are unsuitable:
//! they reject indented keys, and truncate a `credential_process` at " ;".
use std::collections::HashMap;
use std::io;
use std::path::Path;

use lock_core::Result;
use lock_core::internal::{read_large_text, show_path};

use crate::error::invalid;

/// The values of one section, by their names in lower case.
pub(crate) type Section = HashMap<String, String>;

pub(crate) struct NamedSection {
    /// The text between the brackets.
    pub(crate) header: String,
    pub(crate) values: Section,
}

struct InvalidLine {
    number: usize,
}

/// The last key of the current section. A line that is indented further continues its value.
struct LastKey {
    name: String,
    indentation: usize,
}

/// Returns the sections of a file. As in the AWS CLI, a file that this user cannot open is treated as empty.
pub(crate) fn read(path: &Path) -> Result<Vec<NamedSection>> {
    use io::ErrorKind::{IsADirectory, NotADirectory, NotFound, PermissionDenied};

    let text = match read_large_text(path) {
        Ok(text) => text,
        Err(error) if matches!(error.kind(), IsADirectory | NotADirectory | NotFound | PermissionDenied) => {
            return Ok(Vec::new());
        }
        Err(error) => return Err(invalid(format!("cannot read {}: {error}", show_path(path)))),
    };
    parse(&text).map_err(|InvalidLine { number }| {
        invalid(format!("invalid line {number} in {}: expected [NAME] or KEY = VALUE", show_path(path)))
    })
}

/// Looks up `key` in a value that consists of `KEY = VALUE` lines, such as the value of `s3` in a `[services NAME]`
/// section.
pub(crate) fn nested<'a>(value: &'a str, key: &str) -> Option<&'a str> {
    let mut settings = value.lines().filter_map(|line| line.split_once('='));
    settings.find(|(name, _)| name.trim() == key).map(|(_, value)| value.trim())
}

fn parse(text: &str) -> Result<Vec<NamedSection>, InvalidLine> {
    let mut sections: Vec<NamedSection> = Vec::new();
    let mut last_key: Option<LastKey> = None;
    for (index, line) in text.lines().enumerate() {
        let number = index + 1;
        let indentation = line.len() - line.trim_start().len();
        let line = line.trim();
        if line.is_empty() || line.starts_with(['#', ';']) {
            continue;
        }

        if let Some(key) = &last_key
            && indentation > key.indentation
            && let Some(section) = sections.last_mut()
        {
            let value = section.values.entry(key.name.clone()).or_default();
            value.push('\n');
            value.push_str(line);
        } else if let Some(header) = parse_header(line) {
            sections.push(NamedSection { header: header.to_owned(), values: Section::new() });
            last_key = None;
        } else {
            let (key, value) = line.split_once(['=', ':']).ok_or(InvalidLine { number })?;
            let name = key.trim().to_lowercase();
            let section = sections.last_mut().ok_or(InvalidLine { number })?;
            section.values.insert(name.clone(), value.trim().to_owned());
            last_key = Some(LastKey { name, indentation });
        }
    }
    apply_defaults(&mut sections);
    Ok(sections)
}

fn parse_header(line: &str) -> Option<&str> {
    let (header, _) = line.strip_prefix('[')?.rsplit_once(']')?;
    Some(header)
}

/// Removes the section `[DEFAULT]`, and adds its values to each section that lacks them.
fn apply_defaults(sections: &mut Vec<NamedSection>) {
    let Some(index) = sections.iter().position(|section| section.header == "DEFAULT") else { return };
    let defaults = sections.remove(index);
    for section in sections {
        for (key, value) in &defaults.values {
            section.values.entry(key.clone()).or_insert_with(|| value.clone());
        }
    }
}
