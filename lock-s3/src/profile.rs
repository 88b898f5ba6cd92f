//! Reads the profiles in `~/.aws/config` and `~/.aws/credentials`.
//!
//! The syntax is that of Python's `configparser`, which the AWS CLI uses. The parsers of the SDKs reject indented keys,
//! and cut a `credential_process` at " ;".
use std::collections::HashMap;
use std::io;
use std::path::Path;

use lock_core::Result;
use lock_core::internal::{excerpt, read_large_text, show_path};
use lock_net::http::Endpoint;

use crate::environment::Environment;
use crate::error::invalid;

pub(crate) const KEY_ID: &str = "aws_access_key_id";
pub(crate) const SECRET_KEY: &str = "aws_secret_access_key";

/// The values of one section, by their names in lower case.
pub(crate) type Section = HashMap<String, String>;

/// It has no `Debug`, since the files contain secrets.
pub(crate) struct SharedFiles {
    config: Vec<(String, Section)>,
    credentials: Vec<(String, Section)>,
    /// The keys in `~/.boto`, which the AWS CLI uses if the profile has none.
    pub(crate) boto: Option<Section>,
}

impl SharedFiles {
    pub(crate) fn read(environment: &Environment) -> Result<Self> {
        let read = |path: &str| read(&environment.expand_home(path));
        // Other programs use that file too.
        let mut boto = read("~/.boto").unwrap_or_default();
        boto.retain(|(header, section)| header == "Credentials" && section.contains_key(KEY_ID));
        Ok(Self {
            config: read(environment.get("AWS_CONFIG_FILE").unwrap_or("~/.aws/config"))?,
            credentials: read(environment.get("AWS_SHARED_CREDENTIALS_FILE").unwrap_or("~/.aws/credentials"))?,
            boto: boto.pop().map(|(_, section)| section),
        })
    }

    /// Returns the profile that the environment selects. Only the default one may be missing.
    pub(crate) fn selected(&self, environment: &Environment) -> Result<Profile<'_>> {
        match environment.profile_name() {
            Some(name) => self.profile(name),
            None => Ok(self.sections_of("default")),
        }
    }

    pub(crate) fn profile(&self, name: &str) -> Result<Profile<'_>> {
        let profile = self.sections_of(name);
        if profile.config.is_none() && profile.credentials.is_none() {
            return Err(invalid(format!("{} does not exist; see `aws configure list-profiles`", profile.describe())));
        }
        Ok(profile)
    }

    /// Returns a section of the config file such as `[sso-session NAME]`. The name may be in quotes.
    pub(crate) fn section(&self, kind: &str, name: &str) -> Option<&Section> {
        let is_default = |header: &str| kind == "profile" && name == "default" && header == "default";
        let is_match =
            |header: &str| is_default(header) || shlex::split(header).is_some_and(|words| words == [kind, name]);
        self.config.iter().rfind(|(header, _)| is_match(header)).map(|(_, section)| section)
    }

    fn sections_of(&self, name: &str) -> Profile<'_> {
        let credentials = self.credentials.iter().rfind(|(header, _)| header == name).map(|(_, section)| section);
        Profile { name: name.to_owned(), config: self.section("profile", name), credentials, files: self }
    }
}

/// The sections of one name in both files.
#[derive(Clone)]
pub(crate) struct Profile<'a> {
    pub(crate) name: String,
    config: Option<&'a Section>,
    pub(crate) credentials: Option<&'a Section>,
    pub(crate) files: &'a SharedFiles,
}

impl<'a> Profile<'a> {
    pub(crate) fn get(&self, key: &str) -> Option<&'a str> {
        let value = self.credentials.into_iter().chain(self.config).find_map(|section| section.get(key))?;
        (!value.is_empty()).then_some(value)
    }

    /// Returns only the part in the file that sets `key`.
    pub(crate) fn in_file_with(&self, key: &str) -> Self {
        match self.credentials {
            Some(section) if section.contains_key(key) => Self { config: None, ..self.clone() },
            _ => Self { credentials: None, ..self.clone() },
        }
    }

    pub(crate) fn describe(&self) -> String {
        format!("the profile \"{}\"", excerpt(&self.name))
    }

    /// Returns the endpoint that it sets for a service, such as `s3`.
    pub(crate) fn endpoint(&self, service: &str, environment: &Environment) -> Result<Option<Endpoint>> {
        let ignore =
            environment.get("AWS_IGNORE_CONFIGURED_ENDPOINT_URLS").or(self.get("ignore_configured_endpoint_urls"));
        if ignore.is_some_and(|value| value.eq_ignore_ascii_case("true")) {
            return Ok(None);
        }
        let services = self.get("services").and_then(|name| self.files.section("services", name));
        let specific = services.and_then(|services| nested(services.get(service)?, "endpoint_url"));
        let parse = |url: &str| url.parse::<Endpoint>().map_err(|error| error.in_context(self.describe()));
        specific.or(self.get("endpoint_url")).map(parse).transpose()
    }
}

/// Returns a setting within the value of another one.
fn nested<'a>(value: &'a str, key: &str) -> Option<&'a str> {
    let mut settings = value.lines().filter_map(|line| line.split_once('='));
    settings.find(|(name, _)| name.trim() == key).map(|(_, value)| value.trim())
}

/// As in the AWS CLI, a file that this user cannot open is empty.
fn read(path: &Path) -> Result<Vec<(String, Section)>> {
    use io::ErrorKind::{IsADirectory, NotADirectory, NotFound, PermissionDenied};

    let text = match read_large_text(path) {
        Err(error) if matches!(error.kind(), IsADirectory | NotADirectory | NotFound | PermissionDenied) => {
            String::new()
        }
        result => result.map_err(|error| invalid(format!("cannot read {}: {error}", show_path(path))))?,
    };
    parse(&text)
        .map_err(|line| invalid(format!("invalid line {line} in {}: expected [NAME] or KEY = VALUE", show_path(path))))
}

/// Fails with the number of an invalid line.
fn parse(text: &str) -> Result<Vec<(String, Section)>, usize> {
    let mut sections: Vec<(String, Section)> = Vec::new();
    // A line that is indented further continues the value of this key.
    let mut last_key: Option<(String, usize)> = None;
    for (line, number) in text.lines().zip(1usize..) {
        let indentation = line.len() - line.trim_start().len();
        let line = line.trim();
        if line.is_empty() || line.starts_with(['#', ';']) {
            continue;
        }
        let continued = last_key.as_ref().filter(|(_, level)| indentation > *level);
        if let (Some((key, _)), Some((_, section))) = (continued, sections.last_mut()) {
            section.entry(key.clone()).or_default().extend(["\n", line]);
        } else if let Some((header, _)) = line.strip_prefix('[').and_then(|rest| rest.rsplit_once(']')) {
            sections.push((header.to_owned(), Section::new()));
            last_key = None;
        } else {
            let (key, value) = line.split_once(['=', ':']).ok_or(number)?;
            let key = key.trim().to_lowercase();
            let (_, section) = sections.last_mut().ok_or(number)?;
            section.insert(key.clone(), value.trim().to_owned());
            last_key = Some((key, indentation));
        }
    }
    if let Some(index) = sections.iter().position(|(header, _)| header == "DEFAULT") {
        let (_, inherited) = sections.remove(index);
        for (_, section) in &mut sections {
            *section = inherited.clone().into_iter().chain(section.drain()).collect();
        }
    }
    Ok(sections)
}
