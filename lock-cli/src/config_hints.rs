//! Finds lock settings that a configuration has in the wrong place or under a wrong name, where they have no effect.
//!
//! The rest of the file belongs to an application, which may have a `url` or a `ttl` of its own. So a field is reported
//! only if the lock configuration does not set it, or if its value can only be meant for locks.
use lock_config::unstable::field_names;
use lock_core::internal::{URL_LIMIT, excerpt, truncate};
use serde_json::Value;

/// The key under which an application's own settings have the lock configuration.
pub(crate) const SECTION: &str = "locks";

const MAX_WARNINGS: usize = 10;

/// Returns a warning for each misplaced field of a whole document.
pub(crate) fn misplaced_fields(document: &Value) -> Vec<String> {
    let Some(top) = document.as_object() else { return Vec::new() };
    let Some(section) = top.get(SECTION) else {
        let is_ours = |table: &Value| table.get("url").or(table.get("require")).is_some();
        let keys = top.iter().filter(|(key, value)| is_ours(value) && strsim::osa_distance(&fold(key), SECTION) <= 1);
        return keys.map(|(key, _)| format!("\"{}\" is ignored; did you mean \"{SECTION}\"?", excerpt(key))).collect();
    };
    let mut warnings = Vec::new();
    for (key, value) in top.iter().filter(|(key, value)| *key != SECTION && !value.is_null()) {
        match resembled_field(key).filter(|field| is_lost(key, field, value, section)) {
            Some(field) => warnings.push(misplaced(&excerpt(key), key, field)),
            None => search(&excerpt(key), value, section, &mut warnings),
        }
    }
    warnings
}

/// Returns whether a value beside the section is probably meant for `field`, which the lock configuration then lacks.
fn is_lost(key: &str, field: &str, value: &Value, section: &Value) -> bool {
    let own = if field == "url" && section.is_string() { section } else { &section[field] };
    let has_our_type = !value.is_object() && !value.is_boolean() && (field == "require" || !value.is_array());
    // A `requires` may list an application's dependencies. Many applications have a `namespace`, and one that followed
    // the advice would select other locks.
    let is_plausible = has_our_type && (field != "require" || key == field) && field != "namespace";
    if is_for_locks(field, value) { own != value } else { own.is_null() && is_plausible }
}

/// Returns whether a value cannot be the application's own.
fn is_for_locks(field: &str, value: &Value) -> bool {
    // Many applications have a `require` or `required`. Our values look like `scope:network`.
    let is_requirement = |value: &Value| value.as_str().is_some_and(|text| text.contains(':'));
    match field {
        "require" => is_requirement(value) || value.as_array().is_some_and(|list| list.iter().any(is_requirement)),
        _ => matches!(field, "token_offset" | "migrate_to"),
    }
}

/// Searches the application's other tables. In TOML, a line at the end of the file belongs to the last one. A table may
/// also be a second lock configuration, so a field that the section sets is not reported.
fn search(path: &str, value: &Value, section: &Value, warnings: &mut Vec<String>) {
    for item in value.as_array().into_iter().flatten() {
        search(path, item, section, warnings);
    }
    for (key, value) in value.as_object().into_iter().flatten() {
        let path = truncate(&format!("{path}.{}", excerpt(key)), URL_LIMIT);
        match resembled_field(key).filter(|field| is_for_locks(field, value) && section[field].is_null()) {
            Some(field) if warnings.len() < MAX_WARNINGS => warnings.push(misplaced(&path, key, field)),
            _ => search(&path, value, section, warnings),
        }
    }
}

fn misplaced(path: &str, key: &str, field: &str) -> String {
    let rename = if key == field { String::new() } else { format!(", as \"{field}\"") };
    format!("\"{path}\" is outside \"{SECTION}\" and is ignored; to apply it to locks, move it there{rename}")
}

/// Returns a warning for each misspelled field that applies to an overriding URL. Nothing else reads these keys.
pub(crate) fn misspelled_fields(config: &Value) -> Vec<String> {
    let warning = |key: &String| {
        let field = resembled_field(key).filter(|field| field != key && matches!(*field, "namespace" | "require"))?;
        Some(format!("the configuration's field \"{}\" is ignored; did you mean \"{field}\"?", excerpt(key)))
    };
    config.as_object().into_iter().flatten().filter_map(|(key, _)| warning(key)).collect()
}

/// Returns the field whose name `key` is, in any case and with any separators, or with one typo.
fn resembled_field(key: &str) -> Option<&'static str> {
    let key = match fold(key) {
        key if matches!(key.as_str(), "requirement" | "requirements") => "require".to_owned(),
        key => key,
    };
    field_names().find(|field| {
        // One more letter makes another word of a short name, such as `labels`.
        let max_extra = usize::from(field.len() > 5);
        let field = fold(field);
        key.len().abs_diff(field.len()) <= max_extra && strsim::osa_distance(&key, &field) <= 1
    })
}

fn fold(key: &str) -> String {
    key.replace(['_', '-', ' '], "").to_lowercase()
}
