//! The environment variables through which a lockctl passes its configuration to a lockctl in its command.
use std::env;
use std::path::{self, Path};

use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_decode_str, utf8_percent_encode};
use serde_json::Value;

/// The URL of the lock service.
pub(crate) const URL: &str = "LOCK_URL";

/// A whole configuration: a file, or the table itself in JSON.
pub(crate) const CONFIG: &str = "LOCK_CONFIG";

/// The owner of the lock under which the command runs.
pub(crate) const OWNER: &str = "LOCK_OWNER";

/// The fingerprint of the exported configuration, which distinguishes it from one that the command has set itself.
const FINGERPRINT: &str = "LOCK_OUTER_CONFIG";

/// The URL options whose value is a path.
const FILE_OPTIONS: [&str; 8] =
    ["password_file", "sentinel_password_file", "ca", "cert", "key", "sslrootcert", "sslcert", "sslkey"];

/// The characters that are encoded in a path within a URL.
const IN_PATH: &AsciiSet = &NON_ALPHANUMERIC.remove(b'/').remove(b'-').remove(b'.').remove(b'_');

/// Returns the variables to set for the command, with `None` for the one to remove.
pub(crate) fn variables(config: &Value) -> [(&'static str, Option<String>); 3] {
    let config = with_absolute_paths(config.clone());
    let url = match &config {
        Value::Object(table) if table.len() == 1 => config["url"].as_str(),
        other => other.as_str(),
    };
    [
        (URL, url.map(|url| url.trim().to_owned())),
        (CONFIG, url.is_none().then(|| config.to_string())),
        (FINGERPRINT, Some(fingerprint(&config))),
    ]
}

/// Returns whether an outer lockctl has exported this table as [`CONFIG`].
pub(crate) fn is_inherited(table: &Value) -> bool {
    match env::var(FINGERPRINT) {
        Ok(exported) => exported == fingerprint(table),
        // The lockctl of 064b90e exports no fingerprint, and compact JSON with sorted keys.
        Err(_) => env::var_os(OWNER).is_some() && env::var(CONFIG).ok() == Some(table.to_string()),
    }
}

/// Covers the requirements and the address, but no credentials: it remains if the command unsets [`CONFIG`].
fn fingerprint(table: &Value) -> String {
    let address = table["url"].as_str().and_then(|url| url.rsplit('@').next()?.split('?').next());
    let text = format!("{} {}", address.unwrap_or_default(), table["require"]);
    format!("{:08x}", adler2::adler32_slice(text.as_bytes()))
}

/// Resolves the paths of password and certificate files, since the command may change its working directory.
fn with_absolute_paths(mut config: Value) -> Value {
    if let Some(file) = config["password_file"].as_str().and_then(absolute) {
        config["password_file"] = file.into();
    }
    resolve_options(config.get_mut("migrate_to"));
    resolve_options(if config.is_object() { config.get_mut("url") } else { Some(&mut config) });
    config
}

fn resolve_options(url: Option<&mut Value>) {
    if let Some(Value::String(url)) = url
        && let Some((location, query)) = url.trim().split_once('?')
    {
        let resolve = |option: &str| absolute_option(option).unwrap_or_else(|| option.to_owned());
        *url = format!("{location}?{}", query.split('&').map(resolve).collect::<Vec<_>>().join("&"));
    }
}

fn absolute_option(option: &str) -> Option<String> {
    let (name, value) = option.split_once('=').filter(|(name, _)| FILE_OPTIONS.contains(name))?;
    let file = absolute(&percent_decode_str(value).decode_utf8().ok()?)?;
    Some(format!("{name}={}", utf8_percent_encode(&file, IN_PATH)))
}

/// Resolves the relative path of an existing file; another backend's `key` need not be a path. Symbolic links are kept,
/// since a rotation may replace them.
fn absolute(file: &str) -> Option<String> {
    let file = Some(Path::new(file)).filter(|file| file.is_relative() && file.is_file())?;
    path::absolute(file).ok()?.into_os_string().into_string().ok()
}
