//! Selects the configuration from the command line, the environment and an enclosing run.
use std::env::{self, VarError};
use std::io::{self, IsTerminal};
use std::path::Path;

use lock_config::LockConfig;
use lock_config::unstable::field_names;
use lock_core::internal::{read_text, show_path};
use serde::Deserialize;
use serde_json::{Value, json};

use crate::config_file::{ConfigFile, parse_file};
use crate::config_hints::misspelled_fields;
use crate::exit::{Failure, Status, log_message, warn};
use crate::nested::{self, CONFIG, URL};

/// The default service.
const DEFAULT: &str = "file:";

/// Where the lock service is.
#[derive(clap::Args, Debug)]
pub(crate) struct ServiceArgs {
    /// Service URL [default: $LOCK_URL, or file:]
    ///
    /// The service is selected by the first of these that is set: --url, --config, LOCK_URL, LOCK_CONFIG. The default,
    /// file:, uses the current user's file locks on this host. A URL that overrides a configuration keeps its
    /// `namespace` and `takeover_delay`, and must satisfy its `require`. Command lines are visible to other users of
    /// the host, so put a URL that contains a password in LOCK_URL or in a configuration file.
    #[arg(long, value_name = "URL")]
    url: Option<String>,

    /// Configuration file (TOML, JSON or YAML)
    ///
    /// The field url is required. The optional fields are namespace, ttl, wait, op_timeout, connect_timeout, label,
    /// password_file, token_offset, require, migrate_to and takeover_delay. The fields may also be nested under
    /// `locks`, as in an application's own configuration file. LOCK_CONFIG contains either the path of such a file or
    /// inline JSON.
    #[arg(long, value_name = "FILE")]
    config: Option<String>,
}

pub(super) struct Selection {
    pub(super) config: LockConfig,
    /// The configuration to pass to a nested lockctl: a URL or a table.
    pub(super) source: Value,
}

impl Selection {
    pub(super) fn select(args: &ServiceArgs) -> Result<Self, Failure> {
        if let Some(url) = &args.url {
            return Self::overriding(url, args);
        }
        if let Some(file) = &args.config {
            return Self::in_file(file);
        }
        if let Some(url) = variable(URL)? {
            return Self::overriding(&url, args);
        }
        match variable(CONFIG)? {
            Some(table) if is_inline(&table) => parse_inline(&table).map(Self::of),
            Some(file) => Self::in_file(&file),
            None => Self::local_default(),
        }
    }

    fn local_default() -> Result<Self, Failure> {
        if let Some(name) = [URL, CONFIG].into_iter().find(|name| env::var_os(name).is_some()) {
            let message = format!(
                "{name} is set but empty; specify a lock service, or set {URL}={DEFAULT} to use local file locks"
            );
            return Err(Failure::new(Status::CONFIG, message));
        }
        // Print this notice only on a terminal. It would be noise in a log or in mail from cron.
        if io::stderr().is_terminal() {
            log_message(format_args!("using this user's local file locks; set --url or {URL} to use another service"));
        }
        Ok(Self::of(DEFAULT.into()))
    }

    /// Selects `url`, with the `namespace`, `takeover_delay` and `require` of the configuration that it overrides.
    fn overriding(url: &str, args: &ServiceArgs) -> Result<Self, Failure> {
        let overridden = overridden_config(url, args).map_err(|Failure { status, message }| {
            let remedy =
                format!("its namespace and require also apply to the URL: fix it, or drop --config and {CONFIG}");
            Failure::new(status, format!("{message}; {remedy}"))
        })?;
        warn_of_ignored_fields(&overridden);
        for warning in misspelled_fields(&overridden) {
            warn(&warning);
        }
        let mut source = Value::from(url);
        set_field(&mut source, "namespace", own_namespace(&overridden));
        set_field(&mut source, "takeover_delay", &overridden["takeover_delay"]);
        // `require` applies only to this process, so it is not added to `source`, which a nested lockctl inherits.
        let mut config = source.clone();
        set_field(&mut config, "require", &overridden["require"]);
        Ok(Self { source, ..Self::of(config) })
    }

    fn in_file(file: &str) -> Result<Self, Failure> {
        let ConfigFile { config, format, .. } = read_file(file)?;
        let selection = Self::of(config);
        let context = || format!("{} (read as {format})", show_path(Path::new(file)));
        selection.config.url().map_err(|error| error.in_context(context()))?;
        Ok(selection)
    }

    pub(super) fn of(source: Value) -> Self {
        let resolved = nested::with_inherited_options(source.clone());
        let config = LockConfig::deserialize(&resolved).expect("it accepts every value, and reports errors later");
        Self { config, source }
    }
}

/// Sets a field, unless `value` is null. If `config` is a plain URL, it is first converted into a table.
fn set_field(config: &mut Value, field: &str, value: &Value) {
    if value.is_null() {
        return;
    }
    if !config.is_object() {
        *config = json!({ "url": config });
    }
    config[field] = value.clone();
}

/// Returns the namespace of an overridden configuration. If the configuration is an application's settings file without
/// lock settings, its `namespace` belongs to the application, so this warns and returns null.
fn own_namespace(overridden: &Value) -> &Value {
    let namespace = &overridden["namespace"];
    let is_field = |key: &String| field_names().any(|field| field == key);
    let has_only_fields = overridden.as_object().is_some_and(|table| table.keys().all(is_field));
    if namespace.is_null() || has_only_fields || !overridden["url"].is_null() {
        return namespace;
    }
    warn("\"namespace\" is ignored, since it is among an application's settings; for locks, set it under \"locks\"");
    &Value::Null
}

/// Warns if a URL overrides fields on which fencing tokens depend.
fn warn_of_ignored_fields(overridden: &Value) {
    // An empty or zero value counts as unset.
    let is_set = |field: &&str| match &overridden[field] {
        Value::String(text) => !matches!(text.trim(), "" | "0"),
        value => !value.is_null() && *value != 0,
    };
    let fields = Vec::from_iter(["migrate_to", "token_offset"].into_iter().filter(is_set)).join(" and ");
    if !fields.is_empty() {
        warn(&format!(
            "the URL overrides the configuration's {fields}, so fencing tokens may be lower than those of other \
             clients; to use the configuration, drop --url and {URL}"
        ));
    }
}

/// Returns the configuration that would apply without `url`, or null if there is none.
fn overridden_config(url: &str, args: &ServiceArgs) -> Result<Value, Failure> {
    let file = match &args.config {
        Some(file) => file.clone(),
        None => match variable(CONFIG)? {
            Some(table) if is_inline(&table) => return Ok(overridden_inline_config(url, parse_inline(&table)?)),
            Some(file) => file,
            None => return Ok(Value::Null),
        },
    };
    if file.is_empty() {
        return Ok(Value::Null);
    }
    let path = Path::new(&file);
    // A missing file is not an error. A container image may name a file that is mounted only when no URL is given.
    if path.is_dir() || matches!(path.try_exists(), Ok(false)) {
        log_message(format_args!(
            "configuration file {} not found; using the URL without requirements or a namespace",
            show_path(path)
        ));
        return Ok(Value::Null);
    }
    Ok(read_file(&file)?.config)
}

/// Returns the fields of an inline configuration that apply to `url`.
///
/// If the user has set the configuration, it is returned whole. If it is inherited from an enclosing run, its namespace
/// applies to any URL, and its takeover delay applies only if `url` is one of that run's URLs.
fn overridden_inline_config(url: &str, table: Value) -> Value {
    if !nested::is_inherited(&table) {
        return table;
    }
    if nested::has_url(&table, url) {
        warn_of_ignored_fields(&table);
        return json!({ "namespace": table["namespace"], "takeover_delay": table["takeover_delay"] });
    }
    // The URL differs from the enclosing run's. That is allowed, since a command may use an unrelated service.
    if !table["namespace"].is_null() {
        warn(&format!("the enclosing run's namespace applies to this URL too; for none, unset {CONFIG}"));
    }
    json!({ "namespace": table["namespace"] })
}

fn is_inline(config: &str) -> bool {
    config.trim_start_matches('\u{feff}').trim_start().starts_with('{')
}

pub(super) fn parse_inline(json: &str) -> Result<Value, Failure> {
    let parsed = parse_file(".json", json.trim_start_matches('\u{feff}'));
    Ok(report(CONFIG, parsed)?.config)
}

fn read_file(file: &str) -> Result<ConfigFile, Failure> {
    let path = Path::new(file);
    let text = read_text(path).map_err(|error| {
        if file.contains(":/") { format!("{error}; a URL belongs in --url or {URL}") } else { error.to_string() }
    });
    report(&format!("configuration file {}", show_path(path)), text.and_then(|text| parse_file(file, &text)))
}

/// Prints the warnings about a configuration, or returns its error.
fn report(source: &str, parsed: Result<ConfigFile, String>) -> Result<ConfigFile, Failure> {
    let file = parsed.map_err(|why| Failure::new(Status::CONFIG, format!("{source}: {why}")))?;
    for warning in &file.warnings {
        warn(&format!("{source}: {warning}"));
    }
    Ok(file)
}

/// Returns the value of an environment variable, or `None` if it is unset or empty.
fn variable(name: &str) -> Result<Option<String>, Failure> {
    match env::var(name) {
        Ok(value) if !value.is_empty() => Ok(Some(value)),
        Ok(_) | Err(VarError::NotPresent) => Ok(None),
        Err(VarError::NotUnicode(_)) => Err(Failure::new(Status::CONFIG, format!("{name} is not valid UTF-8"))),
    }
}
