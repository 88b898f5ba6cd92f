//! The environment variables through which `lockctl run` passes its configuration to a nested lockctl, meaning one that
//! its command starts, and to a program that calls `LockConfig::from_env`.
//!
//! A nested run has its own identity: no secret is copied out of `AWS_*`. If an S3 server gives each tenant its own
//! bucket names, the keys therefore have to be in the configuration.
use std::collections::BTreeMap;
use std::env;

use lock_core::ResolvedOptions;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::url_text::{absolute, absolute_value, make_paths_absolute, set_option, split_query};
use crate::LockConfig;

/// The URL of the lock service.
pub const URL: &str = "LOCK_URL";

/// A whole configuration: either the path of a file, or the configuration table as inline JSON.
pub const CONFIG: &str = "LOCK_CONFIG";

/// The owner of the lock under which the command runs.
pub const OWNER: &str = "LOCK_OWNER";

/// The fingerprint of the exported configuration. A nested lockctl uses it to distinguish an inherited configuration
/// from one that the command has set itself.
const FINGERPRINT: &str = "LOCK_OUTER_CONFIG";

/// [`Resolutions`] in JSON.
const OPTIONS: &str = "LOCK_OUTER_OPTIONS";

/// The URL options that the enclosing runs have resolved from their environment. In both maps, a URL is represented by
/// its [`url_key`].
#[derive(Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
struct Resolutions {
    /// The [options for lockctl](ResolvedOptions::for_lockctl) of each exported URL.
    options: BTreeMap<String, BTreeMap<String, String>>,
    /// Maps each URL as it was configured to the URL that was exported for it.
    exported: BTreeMap<String, String>,
}

impl Resolutions {
    fn inherited() -> Self {
        env::var(OPTIONS).ok().and_then(|json| serde_json::from_str(&json).ok()).unwrap_or_default()
    }

    /// Rewrites the configured `url` into the URL to export, and records the options that only a nested lockctl gets.
    /// Returns whether an enclosing run has resolved the same URL differently.
    fn export(&mut self, url: &mut String, resolved: ResolvedOptions) -> bool {
        let configured = url_key(url);
        for (name, value) in &resolved.for_any_client {
            set_option(url, name, value);
        }
        make_paths_absolute(url);
        let exported = url_key(url);
        for (name, value) in resolved.for_lockctl {
            let value = absolute_value(name, &value).unwrap_or(value);
            self.options.entry(exported.clone()).or_default().insert(name.to_owned(), value);
        }
        if resolved.for_any_client.is_empty() {
            return false;
        }
        let outer = self.exported.insert(configured, exported.clone());
        outer.is_some_and(|outer| outer != exported)
    }
}

/// The variables to set for the command, with `None` for those to remove.
pub type Variables = Vec<(String, Option<String>)>;

/// A configuration as the command receives it.
pub struct Exported {
    /// Its variables, with the secrets.
    pub variables: Variables,
    /// Whether an enclosing run has resolved the same configured URL differently.
    is_ambiguous: bool,
}

impl Exported {
    /// Returns a warning if the command may not get the locks of an enclosing run. This is no error, since a command
    /// may change its environment on purpose, in order to use a second set of locks.
    pub fn warning(&self) -> Option<String> {
        self.is_ambiguous.then(|| {
            format!(
                "this run has the URL of an enclosing one, but another directory or environment, so it may use other \
                 locks; for the same ones, use the inherited {URL} or {CONFIG}"
            )
        })
    }
}

/// Converts a configuration, and what its backends have resolved, into the command's variables.
pub fn export(mut config: Value, resolved: Vec<ResolvedOptions>) -> Exported {
    if let Some(file) = config["password_file"].as_str().and_then(absolute) {
        config["password_file"] = file.into();
    }
    let for_backends = resolved.iter().flat_map(|backend| backend.variables.clone());
    let mut variables = Vec::from_iter(for_backends.map(|(name, value)| (name, Some(value))));
    let mut resolutions = Resolutions::inherited();
    let mut resolved = resolved.into_iter();
    let mut is_ambiguous = false;
    for_each_url(&mut config, |url| is_ambiguous |= resolutions.export(url, resolved.next().unwrap_or_default()));
    let url = match &config {
        Value::Object(table) if table.len() == 1 => config["url"].as_str(),
        other => other.as_str(),
    };
    // A configuration that consists of only a URL is exported as `LOCK_URL`, and any other as `LOCK_CONFIG`.
    let table = if url.is_some() { None } else { Some(config.to_string()) };
    let options = if resolutions == Resolutions::default() { None } else { Some(json!(resolutions).to_string()) };
    variables.extend([
        (URL.to_owned(), url.map(|url| url.trim().to_owned())),
        (CONFIG.to_owned(), table),
        (FINGERPRINT.to_owned(), Some(fingerprint(&config))),
        (OPTIONS.to_owned(), options),
    ]);
    Exported { variables, is_ambiguous }
}

/// Returns whether an outer lockctl has exported this table as [`CONFIG`].
pub(super) fn is_inherited(table: &Value) -> bool {
    match env::var(FINGERPRINT) {
        Ok(exported) => exported == fingerprint(table),
        // Release 0.1.0 (064b90e) of lockctl exports no fingerprint. Recognize its table by the format instead, which
        // is compact JSON with sorted keys.
        Err(_) => env::var_os(OWNER).is_some() && env::var(CONFIG).ok() == Some(table.to_string()),
    }
}

/// Returns whether `url` is the `url` or the `migrate_to` of an inherited table. `url` may be given either as it was
/// exported or as it was configured.
pub(super) fn has_url(table: &Value, url: &str) -> bool {
    let key = url_key(url);
    let exported = Resolutions::inherited().exported.remove(&key).unwrap_or(key);
    ["url", "migrate_to"].iter().filter_map(|field| table[field].as_str()).any(|own| url_key(own) == exported)
}

/// Returns a checksum of the table's address and requirements. It excludes the credentials, because the fingerprint
/// stays in the environment even if the command unsets [`CONFIG`].
fn fingerprint(table: &Value) -> String {
    let (location, _query) = split_query(table["url"].as_str().unwrap_or_default());
    let address = location.rsplit('@').next();
    let text = format!("{} {}", address.unwrap_or_default(), table["require"]);
    format!("{:08x}", adler2::adler32_slice(text.as_bytes()))
}

/// For each URL in `config` that an outer lockctl has exported, adds the options that the outer lockctl has resolved.
/// Any other URL is unchanged.
pub(super) fn with_inherited_options(mut config: Value) -> Value {
    let options = Resolutions::inherited().options;
    for_each_url(&mut config, |url| {
        for (name, value) in options.get(&url_key(url)).into_iter().flatten() {
            match (name.as_str(), value.as_str()) {
                // Release b0597589 passes PostgreSQL's mode like this, which would override a stricter `PGSSLMODE`.
                ("sslmode", "require") => set_option(url, "ssl", "true"),
                _ => set_option(url, name, value),
            }
        }
    });
    config
}

/// Returns a key that identifies a URL without containing its secrets. The key consists of the URL as logs show it, and
/// a checksum that also covers the options that only logs mask.
fn url_key(url: &str) -> String {
    let Ok(url) = LockConfig::from(url).url().cloned() else { return String::new() };
    format!("{url:#} {:08x}", adler2::adler32_slice(url.to_string().as_bytes()))
}

/// Calls `visit` with the configuration's URL, and then with its `migrate_to` URL if it has one.
fn for_each_url(config: &mut Value, mut visit: impl FnMut(&mut String)) {
    // The empty JSON pointer matches a configuration that is a plain URL instead of a table.
    for pointer in ["", "/url", "/migrate_to"] {
        if let Some(Value::String(url)) = config.pointer_mut(pointer) {
            visit(url);
        }
    }
}
