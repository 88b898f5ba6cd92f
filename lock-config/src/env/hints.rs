//! Finds lock settings that have no effect, because they are in the wrong place or have the wrong name.
//!
//! Outside the `locks` section, the file belongs to an application, which may have its own `url` or `ttl`. A field
//! found there is therefore reported only if the lock configuration does not set it, or if its value can only be meant
//! for locks.
use lock_core::internal::{URL_LIMIT, excerpt, truncate};
use serde_json::{Map, Value};

use crate::fields::field_names;

/// The key of the section that contains the lock configuration, in an application's own settings file.
pub(super) const SECTION: &str = "locks";

const MAX_WARNINGS: usize = 10;

/// Returns a warning for each misplaced field of a whole document.
pub(super) fn misplaced_fields(document: &Value) -> Vec<String> {
    let Some(top) = document.as_object() else { return Vec::new() };
    let Some(section) = top.get(SECTION) else { return misspelled_sections(top) };
    let mut warnings = Vec::new();
    for (key, value) in top {
        if key == SECTION || value.is_null() {
            continue;
        }
        match resembled_field(key) {
            Some(field) if is_misplaced(key, field, value, section) => {
                warnings.push(misplaced(&excerpt(key), key, field));
            }
            _ => search(&excerpt(key), value, section, &mut warnings),
        }
    }
    warnings
}

/// Returns a warning for each table that looks like a lock configuration, and whose key resembles [`SECTION`].
fn misspelled_sections(top: &Map<String, Value>) -> Vec<String> {
    let mut warnings = Vec::new();
    for (key, table) in top {
        let has_lock_fields = table.get("url").is_some() || table.get("require").is_some();
        if has_lock_fields && strsim::osa_distance(&normalize(key), SECTION) <= 1 {
            warnings.push(format!("\"{}\" is ignored; did you mean \"{SECTION}\"?", excerpt(key)));
        }
    }
    warnings
}

/// Returns whether the top-level entry `key` was probably meant to set `field` in the lock configuration `section`, and
/// `section` lacks that setting.
fn is_misplaced(key: &str, field: &str, value: &Value, section: &Value) -> bool {
    let configured = if field == "url" && section.is_string() { section } else { &section[field] };
    if is_for_locks(field, value) {
        return configured != value;
    }
    if !configured.is_null() || value.is_object() || value.is_boolean() {
        return false;
    }
    match field {
        // Report only the exact name, since a similar key such as `requires` may list an application's dependencies.
        "require" => key == field,
        // Many applications have their own `namespace`. If a user moved it into the section, as the warning advises,
        // the application would use different locks.
        "namespace" => false,
        _ => !value.is_array(),
    }
}

/// Returns whether `value` can only be meant for the lock configuration's `field`, and not for the application.
fn is_for_locks(field: &str, value: &Value) -> bool {
    // Many applications have their own `require` or `required`. A lock requirement is recognized by its colon, as in
    // `scope:network`.
    let is_requirement = |value: &Value| value.as_str().is_some_and(|text| text.contains(':'));
    match field {
        "require" => is_requirement(value) || value.as_array().is_some_and(|list| list.iter().any(is_requirement)),
        _ => matches!(field, "token_offset" | "migrate_to"),
    }
}

/// Searches the application's other tables recursively for lock fields. Such a mistake is easy in TOML, where a line
/// appended to the file belongs to the last table.
///
/// A field that `section` already sets is not reported, because the other table may be a second lock configuration.
fn search(path: &str, value: &Value, section: &Value, warnings: &mut Vec<String>) {
    for item in value.as_array().into_iter().flatten() {
        search(path, item, section, warnings);
    }
    for (key, value) in value.as_object().into_iter().flatten() {
        let path = truncate(&format!("{path}.{}", excerpt(key)), URL_LIMIT);
        if let Some(field) = resembled_field(key)
            && is_for_locks(field, value)
            && section[field].is_null()
            && warnings.len() < MAX_WARNINGS
        {
            warnings.push(misplaced(&path, key, field));
        } else {
            search(&path, value, section, warnings);
        }
    }
}

fn misplaced(path: &str, key: &str, field: &str) -> String {
    let rename = if key == field { String::new() } else { format!(", as \"{field}\"") };
    format!("\"{path}\" is outside \"{SECTION}\" and is ignored; to apply it to locks, move it there{rename}")
}

/// Returns a warning for each misspelling of `namespace` or `require` in a configuration that a URL overrides. These
/// fields still apply to the URL, and no other code checks the keys of an overridden configuration.
pub(super) fn misspelled_fields(config: &Value) -> Vec<String> {
    let Some(table) = config.as_object() else { return Vec::new() };
    let mut warnings = Vec::new();
    for key in table.keys() {
        if let Some(field @ ("namespace" | "require")) = resembled_field(key)
            && field != key
        {
            warnings
                .push(format!("the configuration's field \"{}\" is ignored; did you mean \"{field}\"?", excerpt(key)));
        }
    }
    warnings
}

/// Returns the configuration field that `key` resembles. The comparison ignores case and separators, and allows one
/// typo.
fn resembled_field(key: &str) -> Option<&'static str> {
    let mut key = normalize(key);
    if key == "requirement" || key == "requirements" {
        key = "require".to_owned();
    }
    field_names().find(|field| {
        // For a short name, the lengths must match: one more letter often makes a different word, as in `labels`.
        let max_extra = if field.len() > 5 { 1 } else { 0 };
        let field = normalize(field);
        key.len().abs_diff(field.len()) <= max_extra && strsim::osa_distance(&key, &field) <= 1
    })
}

/// Removes separators and converts to lower case.
fn normalize(key: &str) -> String {
    key.replace(['_', '-', ' '], "").to_lowercase()
}
