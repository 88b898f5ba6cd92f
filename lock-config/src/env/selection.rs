//! Selects the configuration from lockctl's options, the environment and an enclosing run.
use std::env::{self, VarError};
use std::path::Path;

use lock_core::internal::{read_text, show_path};
use lock_core::{Error, ErrorKind, Result};
use serde::Deserialize;
use serde_json::{Value, json};

use super::file::{ConfigFile, parse_file};
use super::hints::misspelled_fields;
use super::nested::{self, CONFIG, URL};
use crate::LockConfig;
use crate::fields::field_names;

/// A configuration, and the value that it was read from.
pub struct Selection {
    /// The configuration.
    pub config: LockConfig,
    /// The configuration to pass to a nested lockctl: a URL or a table, with its secrets.
    pub source: Value,
}

impl Selection {
    /// Reads a URL or a table.
    pub fn of(source: Value) -> Self {
        let resolved = nested::with_inherited_options(source.clone());
        let config = LockConfig::deserialize(&resolved).expect("it accepts every value, and reports errors later");
        Self { config, source }
    }
}

/// The options of lockctl that take precedence over the environment.
#[derive(Clone, Copy, Default)]
pub struct Flags<'a> {
    /// The value of `--url`.
    pub url: Option<&'a str>,
    /// The value of `--config`.
    pub config: Option<&'a str>,
}

/// Applies the rules of precedence.
pub struct Selector<'a> {
    /// `None` in a program that has no such options.
    pub flags: Option<Flags<'a>>,
    /// Reports a setting that is ignored.
    pub warn: fn(&str),
}

impl Selector<'_> {
    /// Returns `None` if neither an option nor a variable is set.
    ///
    /// # Errors
    ///
    /// Returns [`ErrorKind::InvalidConfig`] if the configuration cannot be read, or the only variable is empty.
    pub fn select(&self) -> Result<Option<Selection>> {
        let flags = self.flags.unwrap_or_default();
        let selection = if let Some(url) = flags.url {
            self.overriding(url)?
        } else if let Some(file) = flags.config {
            self.in_file(file)?
        } else if let Some(url) = variable(URL)? {
            self.overriding(&url)?
        } else {
            match variable(CONFIG)? {
                Some(table) if is_inline(&table) => Selection::of(self.parse_inline(&table)?),
                Some(file) => self.in_file(&file)?,
                None => return refuse_empty_variables().map(|()| None),
            }
        };
        Ok(Some(selection))
    }

    /// Selects `url`, with the `namespace`, `takeover_delay` and `require` of the configuration that it overrides.
    fn overriding(&self, url: &str) -> Result<Selection> {
        let overridden = self.overridden_config(url).map_err(|error| {
            let sources = self.with_flag("--config and ", CONFIG);
            invalid(format!("{error}; its namespace and require also apply to the URL: fix it, or drop {sources}"))
        })?;
        self.warn_of_ignored_fields(&overridden);
        for warning in misspelled_fields(&overridden) {
            (self.warn)(&warning);
        }
        let mut source = Value::from(url);
        set_field(&mut source, "namespace", self.own_namespace(&overridden));
        set_field(&mut source, "takeover_delay", &overridden["takeover_delay"]);
        // `require` applies only to this process, so it is not added to `source`, which a nested lockctl inherits.
        let mut config = source.clone();
        set_field(&mut config, "require", &overridden["require"]);
        Ok(Selection { source, ..Selection::of(config) })
    }

    fn in_file(&self, file: &str) -> Result<Selection> {
        let ConfigFile { config, format, .. } = self.read_file(file)?;
        let selection = Selection::of(config);
        let context = || format!("{} (read as {format})", show_path(Path::new(file)));
        selection.config.url().map_err(|error| error.in_context(context()))?;
        Ok(selection)
    }

    /// Returns the namespace of an overridden configuration. If the configuration is an application's settings file
    /// without lock settings, its `namespace` belongs to the application, so this warns and returns null.
    fn own_namespace<'v>(&self, overridden: &'v Value) -> &'v Value {
        let namespace = &overridden["namespace"];
        let is_field = |key: &String| field_names().any(|field| field == key);
        let has_only_fields = overridden.as_object().is_some_and(|table| table.keys().all(is_field));
        if namespace.is_null() || has_only_fields || !overridden["url"].is_null() {
            return namespace;
        }
        (self.warn)(
            "\"namespace\" is ignored, since it is among an application's settings; for locks, set it under \"locks\"",
        );
        &Value::Null
    }

    /// Warns if a URL overrides fields on which fencing tokens depend.
    fn warn_of_ignored_fields(&self, overridden: &Value) {
        // An empty or zero value counts as unset.
        let is_set = |field: &&str| match &overridden[field] {
            Value::String(text) => !matches!(text.trim(), "" | "0"),
            value => !value.is_null() && *value != 0,
        };
        let fields = Vec::from_iter(["migrate_to", "token_offset"].into_iter().filter(is_set)).join(" and ");
        if !fields.is_empty() {
            (self.warn)(&format!(
                "the URL overrides the configuration's {fields}, so fencing tokens may be lower than those of other \
                 clients; to use the configuration, drop {}",
                self.with_flag("--url and ", URL)
            ));
        }
    }

    /// Returns the configuration that would apply without `url`, or null if there is none.
    fn overridden_config(&self, url: &str) -> Result<Value> {
        let file = match self.flags.unwrap_or_default().config {
            Some(file) => file.to_owned(),
            None => match variable(CONFIG)? {
                Some(table) if is_inline(&table) => {
                    return Ok(self.overridden_inline_config(url, self.parse_inline(&table)?));
                }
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
            (self.warn)(&format!(
                "configuration file {} not found; using the URL without requirements or a namespace",
                show_path(path)
            ));
            return Ok(Value::Null);
        }
        Ok(self.read_file(&file)?.config)
    }

    /// Returns the fields of an inline configuration that apply to `url`.
    ///
    /// If the user has set the configuration, it is returned whole. If it is inherited from an enclosing run, its
    /// namespace applies to any URL, and its takeover delay applies only if `url` is one of that run's URLs.
    fn overridden_inline_config(&self, url: &str, table: Value) -> Value {
        if !nested::is_inherited(&table) {
            return table;
        }
        if nested::has_url(&table, url) {
            self.warn_of_ignored_fields(&table);
            return json!({ "namespace": table["namespace"], "takeover_delay": table["takeover_delay"] });
        }
        // The URL differs from the enclosing run's. That is allowed, since a command may use an unrelated service.
        if !table["namespace"].is_null() {
            (self.warn)(&format!("the enclosing run's namespace applies to this URL too; for none, unset {CONFIG}"));
        }
        json!({ "namespace": table["namespace"] })
    }

    /// Parses a configuration in JSON, as `LOCK_CONFIG` can contain it.
    ///
    /// # Errors
    ///
    /// Returns [`ErrorKind::InvalidConfig`] for a syntax error.
    pub fn parse_inline(&self, json: &str) -> Result<Value> {
        let parsed = parse_file(".json", json.trim_start_matches('\u{feff}'));
        Ok(self.report(CONFIG, parsed)?.config)
    }

    fn read_file(&self, file: &str) -> Result<ConfigFile> {
        let path = Path::new(file);
        let text = read_text(path).map_err(|error| {
            let place = self.with_flag("--url or ", URL);
            if file.contains(":/") { format!("{error}; a URL belongs in {place}") } else { error.to_string() }
        });
        self.report(&format!("configuration file {}", show_path(path)), text.and_then(|text| parse_file(file, &text)))
    }

    /// Reports the warnings about a configuration, or returns its error.
    fn report(&self, source: &str, parsed: Result<ConfigFile, String>) -> Result<ConfigFile> {
        let file = parsed.map_err(|why| invalid(format!("{source}: {why}")))?;
        for warning in &file.warnings {
            (self.warn)(&format!("{source}: {warning}"));
        }
        Ok(file)
    }

    /// Names `variable` in a message, after the text `flag` if the program has such an option.
    fn with_flag(&self, flag: &str, variable: &str) -> String {
        if self.flags.is_some() { format!("{flag}{variable}") } else { variable.to_owned() }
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

fn is_inline(config: &str) -> bool {
    config.trim_start_matches('\u{feff}').trim_start().starts_with('{')
}

/// Returns the value of an environment variable, or `None` if it is unset or empty.
fn variable(name: &str) -> Result<Option<String>> {
    match env::var(name) {
        Ok(value) if !value.is_empty() => Ok(Some(value)),
        Ok(_) | Err(VarError::NotPresent) => Ok(None),
        Err(VarError::NotUnicode(_)) => Err(invalid(format!("{name} is not valid UTF-8"))),
    }
}

fn refuse_empty_variables() -> Result<()> {
    let Some(name) = [URL, CONFIG].into_iter().find(|name| env::var_os(name).is_some()) else { return Ok(()) };
    Err(invalid(format!("{name} is set but empty; specify a lock service, or set {URL}=file: to use local file locks")))
}

fn invalid(message: String) -> Error {
    Error::new(ErrorKind::InvalidConfig, message)
}
