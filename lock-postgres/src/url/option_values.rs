//! Reads options that have two spellings, or a fixed set of values.
use lock_core::{Result, Settings};

/// Returns a setting that a URL can give in two ways. The caller has read the first way into `value`, and `option`
/// names the second. Fails if the two disagree, with an error that calls the setting `what`.
pub(super) fn either<'a>(
    settings: &mut Settings<'a>,
    what: &str,
    value: Option<&'a str>,
    option: &'static str,
) -> Result<Option<&'a str>> {
    match (value, settings.text(option).filter(|other| !other.is_empty())) {
        (Some(value), Some(other)) if value != other => {
            Err(settings.invalid(format!("{what} is set again, to another value, by {option}=; keep one of them")))
        }
        (value, other) => Ok(value.or(other)),
    }
}

/// Reads an option whose value must be one of `values`.
pub(super) fn choice<'a>(
    settings: &mut Settings<'a>,
    option: &'static str,
    values: &[&str],
) -> Result<Option<&'a str>> {
    match settings.text(option) {
        Some(value) if !values.contains(&value) => {
            Err(settings.invalid(format!("invalid value for option {option:?}: expected {}", values.join(", "))))
        }
        value => Ok(value),
    }
}
