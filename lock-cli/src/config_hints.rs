//! Finds lock settings that a configuration has in the wrong place or under a wrong name, where they have no effect.
//!
//! The rest of the file belongs to an application, which may have a `url` or a `ttl` of its own. So a field is reported
//! only if the lock configuration does not set it, or if its value can only be meant for locks.
use lock_config::LockConfig;
use lock_core::internal::excerpt;
use serde_json::{Map, Value};

/// The key under which an application's own settings have the lock configuration.
pub(crate) const SECTION: &str = "locks";

/// Returns a warning for each misplaced field of a whole document.
pub(crate) fn misplaced_fields(document: &Value) -> Vec<String> {
    let Some(top) = document.as_object() else { return Vec::new() };
    let Some(section) = top.get(SECTION) else {
        let keys =
            top.iter().filter(|(key, value)| value.is_object() && strsim::osa_distance(&fold(key), SECTION) <= 1);
        return keys.map(|(key, _)| format!("\"{}\" is ignored; did you mean \"{SECTION}\"?", excerpt(key))).collect();
    };
    let mut warnings = Vec::new();
    for (key, value) in top.iter().filter(|(key, value)| *key != SECTION && !value.is_null()) {
        if let Some(field) = resembled_field(key).filter(|field| is_lost(field, value, section)) {
            warnings.push(misplaced(&excerpt(key), key, field));
        } else if let Some(table) = value.as_object() {
            warnings.extend(in_other_table(key, table, section));
        }
    }
    warnings
}

/// Returns whether the lock configuration lacks what this value of a field would set.
fn is_lost(field: &str, value: &Value, section: &Value) -> bool {
    match &section[field] {
        Value::Null => field != "url" || !section.is_string(),
        own => own != value && is_for_locks(field, value),
    }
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

/// In TOML, a line at the end of the file belongs to the last table. That may also be a second lock configuration.
fn in_other_table(name: &str, table: &Map<String, Value>, section: &Value) -> Vec<String> {
    let warning = |(key, value): (&String, &Value)| {
        let field = resembled_field(key).filter(|field| is_for_locks(field, value) && section[field].is_null())?;
        Some(misplaced(&format!("{}.{}", excerpt(name), excerpt(key)), key, field))
    };
    table.iter().filter_map(warning).collect()
}

fn misplaced(path: &str, key: &str, field: &str) -> String {
    let rename = if key == field { String::new() } else { format!(", as \"{field}\"") };
    format!("\"{path}\" is outside \"{SECTION}\" and is ignored; to apply it to locks, move it there{rename}")
}

/// Returns a warning if a configuration that a URL overrides has a misspelled `require`. Nothing else reads its keys.
pub(crate) fn misspelled_require(config: &Value) -> Option<String> {
    let key = config.as_object()?.keys().find(|key| *key != "require" && resembled_field(key) == Some("require"))?;
    Some(format!("the configuration's field \"{}\" is ignored; did you mean \"require\"?", excerpt(key)))
}

/// Returns the field whose name `key` is, in any case and with any separators. A long name may also have one typo.
fn resembled_field(key: &str) -> Option<&'static str> {
    let key = match fold(key) {
        key if matches!(key.as_str(), "requirement" | "requirements") => "require".to_owned(),
        key => key,
    };
    LockConfig::field_names().find(|field| strsim::osa_distance(&key, &fold(field)) <= usize::from(field.len() > 5))
}

fn fold(key: &str) -> String {
    key.replace(['_', '-', ' '], "").to_lowercase()
}
