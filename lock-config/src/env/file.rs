//! Parses the text of a configuration. An error names the format and the position, but does not quote the text.
use std::collections::HashSet;
use std::fmt;

use lock_core::internal::excerpt;
use serde::de::{Deserialize, Deserializer, Error, MapAccess, Visitor};
use serde_json::Value;
use serde_json::value::RawValue;
use toml::de::{DeTable, DeValue};

use super::hints::{SECTION, misplaced_fields};

/// The maximum nesting depth of a TOML document. The parser limits the depth of dotted keys and of inline tables
/// separately, so a document that combines both could still overflow the stack.
const TOML_DEPTH: usize = 128;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Format {
    Json,
    Toml,
    Yaml,
}

/// A parsed configuration file.
pub struct ConfigFile {
    /// The lock configuration.
    pub config: Value,
    /// The format in which the file was read.
    pub(super) format: Format,
    /// The settings that have no effect.
    pub warnings: Vec<String>,
}

/// Parses a file in its legacy format, or if that fails, in its detected format.
///
/// # Errors
///
/// Returns the message for a syntax error.
pub fn parse_file(name: &str, text: &str) -> Result<ConfigFile, String> {
    let mut format = Format::legacy(name, text);
    let mut parsed = format.parse(text);
    let detected = Format::detect(name, text);
    if parsed.is_err() && detected != format {
        format = detected;
        parsed = format.parse(text);
    }
    let mut document = parsed?;
    let warnings = misplaced_fields(&document);
    let section = document.get_mut(SECTION).map(Value::take);
    Ok(ConfigFile { config: section.unwrap_or(document), format, warnings })
}

impl Format {
    /// Returns the format in which released versions of lockctl read this file. It can differ from the format that the
    /// file's extension names.
    fn legacy(name: &str, text: &str) -> Self {
        if text.trim_start().starts_with('{') {
            Self::Json
        } else if name.ends_with(".yaml") || name.ends_with(".yml") {
            Self::Yaml
        } else {
            Self::Toml
        }
    }

    /// Detects the format from the file's extension, or else from the first line that is not a comment.
    fn detect(name: &str, text: &str) -> Self {
        let extension = name.rsplit_once('.').map(|(_, extension)| extension.to_ascii_lowercase());
        let is_json = text.trim_start().strip_prefix('{').is_some_and(|rest| rest.trim_start().starts_with('"'));
        let line = text.lines().map(str::trim).find(|line| !line.is_empty() && !line.starts_with('#')).unwrap_or("");
        let has_yaml_key = line.split_once(':').is_some_and(|(key, value)| {
            !key.contains(['=', '[']) && value.chars().next().is_none_or(char::is_whitespace)
        });
        match extension.as_deref() {
            Some("json") => Self::Json,
            Some("yaml" | "yml") => Self::Yaml,
            // JSON content overrides the extension `.toml`.
            _ if is_json => Self::Json,
            Some("toml") => Self::Toml,
            _ if has_yaml_key || line.starts_with(['{', '%']) || line.starts_with("---") => Self::Yaml,
            _ => Self::Toml,
        }
    }

    /// Parses a whole document.
    fn parse(self, text: &str) -> Result<Value, String> {
        let parsed = match self {
            Self::Json => parse_json(text).map_err(|error| error.to_string()),
            Self::Yaml => serde_saphyr::from_str(text).map_err(|error| describe_yaml_error(error.without_snippet())),
            Self::Toml => parse_toml(text),
        };
        parsed.map_err(|reason| format!("invalid {self}: {reason}"))
    }
}

impl fmt::Display for Format {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Json => "JSON",
            Self::Toml => "TOML",
            Self::Yaml => "YAML",
        })
    }
}

/// Describes a YAML error without using the parser's own message, which can quote keys, tags and values.
fn describe_yaml_error(error: &serde_saphyr::Error) -> String {
    let cause = match error {
        serde_saphyr::Error::DuplicateMappingKey { .. } => "duplicate key",
        serde_saphyr::Error::MultipleDocuments { .. } => "more than one document",
        serde_saphyr::Error::NonFiniteFloat { .. } => "non-finite number",
        _ if error.budget_breach().is_some() => "too many nodes, aliases or levels",
        // The scanner's messages are safe to show, since they quote at most one character of the input.
        serde_saphyr::Error::ExternalMessage { msg, .. } => msg,
        serde_saphyr::Error::UnknownAnchor { .. } => "unknown alias; quote a value that starts with '*'",
        _ => "syntax error",
    };
    match error.location() {
        Some(at) => format!("{cause} in line {}, column {}", at.line(), at.column()),
        None => cause.to_owned(),
    }
}

fn parse_toml(text: &str) -> Result<Value, String> {
    let describe = |error: toml::de::Error| {
        let offset = error.span().map_or(0, |span| span.start);
        let line = 1 + text.bytes().take(offset).filter(|byte| *byte == b'\n').count();
        format!("{} in line {line}", error.message())
    };
    let document = DeTable::parse(text).map_err(describe)?;
    if !document.get_ref().values().all(|value| is_shallow(value.get_ref(), TOML_DEPTH)) {
        return Err(format!("nested too deeply: the limit is {TOML_DEPTH} levels"));
    }
    Value::deserialize(toml::Deserializer::from(document)).map_err(describe)
}

/// Returns whether `value` is nested at most `levels` deep.
fn is_shallow(value: &DeValue<'_>, levels: usize) -> bool {
    if levels == 0 {
        return false;
    }
    match value {
        DeValue::Array(items) => items.iter().all(|item| is_shallow(item.get_ref(), levels - 1)),
        DeValue::Table(table) => table.values().all(|item| is_shallow(item.get_ref(), levels - 1)),
        _ => true,
    }
}

fn parse_json(text: &str) -> serde_json::Result<Value> {
    let document = serde_json::from_str(text)?;
    check_duplicates(text)?;
    Ok(document)
}

/// Returns an error if the lock configuration in `json` has a duplicate key. `json` must be valid JSON.
///
/// The application's other settings may repeat keys. For example, the key `"//"` is a convention for comments.
fn check_duplicates(json: &str) -> serde_json::Result<()> {
    let Ok(mut entries) = serde_json::Deserializer::from_str(json).deserialize_map(Entries) else { return Ok(()) };
    if let Some((_, section)) = entries.iter().find(|(key, _)| key == SECTION) {
        check_duplicates(section.get())?;
        // The other top-level keys belong to the application, so only the section's own key has to be unique.
        entries.retain(|(key, _)| key == SECTION);
    }
    let mut seen = HashSet::new();
    for (key, _) in &entries {
        let is_new = seen.insert(key);
        if !is_new {
            return Err(Error::custom(format!("duplicate key \"{}\"; keep one of them", excerpt(key))));
        }
    }
    Ok(())
}

/// Collects the entries of an object, including duplicates.
struct Entries;

impl<'de> Visitor<'de> for Entries {
    type Value = Vec<(String, &'de RawValue)>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an object")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut object: A) -> Result<Self::Value, A::Error> {
        std::iter::from_fn(|| object.next_entry().transpose()).collect()
    }
}
