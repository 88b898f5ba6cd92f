//! Reads the profiles in `~/.aws/config` and `~/.aws/credentials`.
use std::collections::HashMap;

use lock_core::internal::excerpt;
use lock_core::{Error, Result};
use lock_net::http::Endpoint;

use crate::environment::Environment;
use crate::error::invalid;
use crate::ini::{self, Section};
use crate::words;

pub(crate) const KEY_ID: &str = "aws_access_key_id";
pub(crate) const SECRET_KEY: &str = "aws_secret_access_key";

/// The kinds of sections in the config file.
const KINDS: [&str; 3] = ["profile", "services", "sso-session"];

/// The files that all AWS tools share. This type has no `Debug`, since they contain secrets.
pub(crate) struct SharedFiles {
    /// The sections by the two words of their headers, such as `profile` and `dev`.
    config: HashMap<(&'static str, String), Section>,
    credentials: HashMap<String, Section>,
    /// The keys in `BOTO_CONFIG` or `~/.boto`, which the AWS CLI uses if the profile has none.
    pub(crate) boto: Option<Section>,
}

impl SharedFiles {
    pub(crate) fn read(environment: &Environment) -> Result<Self> {
        let read = |path: &str| ini::read(&environment.expand_home(path));
        // Other programs use `~/.boto` too, so an invalid one is ignored.
        let boto = read(environment.get("BOTO_CONFIG").unwrap_or("~/.boto")).unwrap_or_default();
        let boto = boto.into_iter().rfind(|(header, section)| header == "Credentials" && section.has(KEY_ID));
        let config = index_config(read(environment.get("AWS_CONFIG_FILE").unwrap_or("~/.aws/config"))?);
        let credentials = read(environment.get("AWS_SHARED_CREDENTIALS_FILE").unwrap_or("~/.aws/credentials"))?;
        Ok(Self { config, credentials: HashMap::from_iter(credentials), boto: boto.map(|(_, section)| section) })
    }

    pub(crate) fn profile(&self, name: &str) -> Result<Profile<'_>> {
        let profile = self.sections_of(name);
        if profile.config.is_none() && profile.credentials.is_none() {
            return Err(invalid(format!("{} does not exist; see `aws configure list-profiles`", profile.describe())));
        }
        Ok(profile)
    }

    /// Returns a section of the config file such as `[sso-session NAME]`. The name may be in quotes.
    pub(crate) fn section(&self, kind: &'static str, name: &str) -> Option<&Section> {
        self.config.get(&(kind, name.to_owned()))
    }

    fn sections_of(&self, name: &str) -> Profile<'_> {
        let credentials = self.credentials.get(name);
        Profile { name: name.to_owned(), config: self.section("profile", name), credentials, files: self }
    }
}

/// Finds the kind and the name of each section. The last section with a name wins.
fn index_config(sections: Vec<(String, Section)>) -> HashMap<(&'static str, String), Section> {
    let mut index = HashMap::new();
    for (header, section) in sections {
        let header = if header == "default" { "profile default" } else { &header };
        let words = words::split(header).unwrap_or_default();
        let [first, name, rest @ ..] = &words[..] else { continue };
        let Some(kind) = KINDS.into_iter().find(|kind| first.starts_with(kind)) else { continue };
        if first == kind && rest.first().is_none_or(|word| word.starts_with('#')) {
            index.insert((kind, name.clone()), section);
        } else if rest.is_empty() {
            // The AWS CLI also accepts a header such as `[profiles dev]`. Older releases ignore it, so it never
            // replaces a section that they use.
            index.entry((kind, name.clone())).or_insert(section);
        }
    }
    index
}

/// Returns the profile that the environment selects. If a variable names a profile, that profile must exist. If not,
/// returns the default profile, which is empty if the files lack it.
pub(crate) fn selected_profile<'a>(environment: &Environment, files: &'a Result<SharedFiles>) -> Result<Profile<'a>> {
    let files = files.as_ref().map_err(Error::clone)?;
    match environment.profile_name() {
        Some(name) => files.profile(name),
        None => Ok(files.sections_of("default")),
    }
}

/// A profile, which consists of the sections with its name in the config file and in the credentials file.
#[derive(Clone)]
pub(crate) struct Profile<'a> {
    pub(crate) name: String,
    config: Option<&'a Section>,
    pub(crate) credentials: Option<&'a Section>,
    pub(crate) files: &'a SharedFiles,
}

impl<'a> Profile<'a> {
    /// Returns a value unless it is empty. The credentials file overrides the config file.
    pub(crate) fn get(&self, key: &str) -> Option<&'a str> {
        let mut sections = [self.credentials, self.config].into_iter().flatten();
        let value = sections.find_map(|section| section.get(key))?;
        if value.is_empty() { None } else { Some(value) }
    }

    /// Returns the profile restricted to one file: the credentials file if that sets `key`, and otherwise the config
    /// file.
    pub(crate) fn in_file_with(&self, key: &str) -> Self {
        match self.credentials {
            Some(section) if section.has(key) => Self { config: None, ..self.clone() },
            _ => Self { credentials: None, ..self.clone() },
        }
    }

    pub(crate) fn describe(&self) -> String {
        format!("the profile \"{}\"", excerpt(&self.name))
    }

    /// Returns the endpoint that the profile sets for a service, such as `s3`.
    pub(crate) fn endpoint(&self, service: &str) -> Result<Option<Endpoint>> {
        let Some(url) = self.service_url(service).or(self.get("endpoint_url")) else { return Ok(None) };
        let endpoint = url.parse::<Endpoint>().map_err(|error| error.in_context(self.describe()))?;
        Ok(Some(endpoint))
    }

    /// Returns the service's `endpoint_url` in the profile's `[services NAME]` section.
    fn service_url(&self, service: &str) -> Option<&'a str> {
        let name = self.get("services")?;
        let services = self.files.section("services", name)?;
        ini::nested(services.get(service)?, "endpoint_url")
    }
}
