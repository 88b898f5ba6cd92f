use std::fmt;
use std::str::FromStr;
use std::time::Duration;

use super::display::is_secret;
use super::equivalents::Accepted;
use crate::base::{MASK, excerpt, parse_duration};
use crate::{CredentialsProvider, Error, ErrorKind, Host, LockUrl, Result, Secret};

/// A reader that converts a [`LockUrl`] to a backend's typed configuration.
///
/// Read every part that the backend uses, then call [`finish`](Self::finish). It rejects any part that was not read, so
/// that a password, path or misspelled option is never silently ignored.
///
/// ```
/// # use std::time::Duration;
/// # use lock_core::LockUrl;
/// let url: LockUrl = "file:/run/lock/app?shared=true&poll=500ms".parse()?;
/// let mut settings = url.settings();
/// let directory = settings.path().to_owned();
/// let shared = settings.flag("shared")?.unwrap_or(false);
/// let poll = settings.duration("poll")?.unwrap_or(Duration::from_secs(1));
/// settings.finish()?;
/// # assert_eq!((directory.as_str(), shared, poll), ("/run/lock/app", true, Duration::from_millis(500)));
/// # Ok::<(), lock_core::Error>(())
/// ```
#[derive(Debug)]
#[must_use = "call `finish` to reject unused parts of the URL"]
pub struct Settings<'a> {
    url: &'a LockUrl,
    parts_read: PartsRead,
    /// The options that the backend has read, whether or not the URL has them.
    options: Vec<&'static str>,
    /// The name of the URL part that selects a set of locks, if the backend has called `name_location`.
    location: Option<&'static str>,
}

/// The parts of the URL that the backend has read.
#[derive(Debug, Default)]
struct PartsRead {
    user: bool,
    password: bool,
    provider: bool,
    hosts: bool,
    path: bool,
}

impl<'a> Settings<'a> {
    pub(crate) fn new(url: &'a LockUrl) -> Self {
        Self { url, parts_read: PartsRead::default(), options: Vec::new(), location: None }
    }

    /// Returns the user, if any.
    pub fn user(&mut self) -> Option<&'a str> {
        self.parts_read.user = true;
        self.url.user()
    }

    /// Returns the password, if any.
    pub fn password(&mut self) -> Option<&'a Secret> {
        self.parts_read.password = true;
        self.url.password()
    }

    pub(super) fn provider(&mut self) -> Option<&'a CredentialsProvider> {
        self.parts_read.provider = true;
        self.url.provider.as_ref()
    }

    /// Returns the hosts. The slice may be empty.
    pub fn hosts(&mut self) -> &'a [Host] {
        self.parts_read.hosts = true;
        self.url.hosts()
    }

    /// Returns the path with its leading slash, or an empty string if there is none.
    pub fn path(&mut self) -> &'a str {
        self.parts_read.path = true;
        self.url.path()
    }

    /// Returns the value of the option `name` as a string.
    pub fn text(&mut self, name: &'static str) -> Option<&'a str> {
        self.options.push(name);
        self.url.options().find(|(given, _)| *given == name).map(|(_, value)| value)
    }

    /// Reads an option that is accepted for compatibility with another tool. The error for an unknown option lists
    /// `name` among the valid options only if the URL contains `name`.
    #[doc(hidden)]
    pub fn unlisted(&mut self, name: &'static str) -> Option<&'a str> {
        let (_, value) = self.url.options().find(|(given, _)| *given == name)?;
        if !self.options.contains(&name) {
            self.options.push(name);
        }
        Some(value)
    }

    /// Reads an option that has several names. Fails if more than one of them is present.
    #[doc(hidden)]
    pub fn aliased(&mut self, names: &[&'static str]) -> Result<Option<&'a str>> {
        let (main_name, aliases) = names.split_first().expect("an option has at least one name");
        let mut found_name = *main_name;
        let mut found_value = self.text(main_name);
        for &alias in aliases {
            let Some(value) = self.unlisted(alias) else { continue };
            if found_value.is_some() {
                return Err(self.invalid(format!("both {found_name}= and {alias}= are set; keep one of them")));
            }
            found_name = alias;
            found_value = Some(value);
        }
        Ok(found_value)
    }

    /// Parses the option `name` as `true` or `false`.
    ///
    /// # Errors
    ///
    /// [`ErrorKind::InvalidConfig`] for any other value.
    pub fn flag(&mut self, name: &'static str) -> Result<Option<bool>> {
        self.parse(name, "true or false")
    }

    /// Parses the option `name` as a number of seconds, or as a duration such as `500ms` or `1m 30s`.
    ///
    /// # Errors
    ///
    /// [`ErrorKind::InvalidConfig`] if the value is not a valid duration.
    pub fn duration(&mut self, name: &'static str) -> Result<Option<Duration>> {
        self.read(name, parse_duration)
    }

    /// Parses the option `name` with [`FromStr`]. `expected` describes the valid values in the error message, for
    /// example "a number from 1 to 9".
    ///
    /// # Errors
    ///
    /// [`ErrorKind::InvalidConfig`] if the value cannot be parsed.
    pub fn parse<T: FromStr>(&mut self, name: &'static str, expected: &str) -> Result<Option<T>> {
        self.read(name, |text| text.parse().map_err(|_| format!("expected {expected}")))
    }

    fn read<T, E: fmt::Display>(
        &mut self,
        name: &'static str,
        parse: impl Fn(&str) -> Result<T, E>,
    ) -> Result<Option<T>> {
        let Some(text) = self.text(name) else { return Ok(None) };
        let shown = if is_secret(name) { MASK.to_owned() } else { excerpt(text) };
        match parse(text) {
            Ok(value) => Ok(Some(value)),
            Err(why) => Err(self.invalid(format!("invalid value \"{shown}\" for option {name:?}: {why}"))),
        }
    }

    /// Fails if the URL has the Redis backend's option `lock_delay`. `instead` says what replaces it on this backend.
    #[doc(hidden)]
    pub fn refuse_lock_delay(&self, instead: &str) -> Result<()> {
        if self.url.options().any(|(name, _)| name == "lock_delay") {
            return Err(self.invalid(format!("only the Redis backend has lock_delay; {instead}")));
        }
        Ok(())
    }

    /// Records which part of the URL selects a set of locks on this backend. If the URL has another backend's option
    /// for that purpose, such as `prefix`, the error suggests `part` instead.
    #[doc(hidden)]
    pub fn name_location(&mut self, part: &'static str) {
        self.location = Some(part);
    }

    /// Checks that every part of the URL has been read.
    ///
    /// # Errors
    ///
    /// [`ErrorKind::InvalidConfig`] for the first part or option that was not read. For an unknown option, the message
    /// names this backend's equivalent, or lists the supported options.
    pub fn finish(self) -> Result<()> {
        if !self.parts_read.user && self.url.user().is_some() {
            return Err(self.invalid("this backend does not accept a user"));
        }
        if !self.parts_read.password && self.url.password().is_some() {
            return Err(self.invalid("this backend does not accept a password"));
        }
        if !self.parts_read.provider && self.url.provider.is_some() {
            return Err(self.invalid("this backend does not accept a credentials provider"));
        }
        if !self.parts_read.hosts
            && let Some(host) = self.url.hosts().first()
        {
            return Err(self.invalid(format!("this backend does not accept a host (got {:?})", host.to_string())));
        }
        if !self.parts_read.path && !self.url.path().is_empty() {
            let path = excerpt(self.url.path());
            return Err(self.invalid(format!("this backend does not accept a path (got \"{path}\")")));
        }
        if let Some((name, _)) = self.url.options().find(|(given, _)| !self.options.contains(given)) {
            let remedy = self.remedy_for_unknown_option(name);
            return Err(self.invalid(format!("unknown option \"{}\"; {remedy}", excerpt(name))));
        }
        Ok(())
    }

    fn remedy_for_unknown_option(&self, name: &str) -> String {
        // An unknown option that looks like a password usually belongs before the host. But if the backend has its own
        // password option, `name` might be a misspelling of that option, so that advice is skipped.
        let has_secret_option = self.options.iter().any(|option| is_secret(option));
        if self.parts_read.password && is_secret(name) && !has_secret_option {
            return format!("put the password before the host, as in {}://user:password@host", self.url.scheme());
        }
        let accepted = Accepted { options: &self.options, has_hosts: self.parts_read.hosts, location: self.location };
        if let Some(equivalent) = accepted.equivalent(name) {
            return equivalent;
        }
        if self.options.is_empty() {
            return "this backend has no options".to_owned();
        }
        let mut valid_options = self.options.clone();
        valid_options.extend(self.url.client_options.iter().filter(|option| !self.options.contains(option)));
        format!("expected one of {}", valid_options.join(", "))
    }

    /// Returns an [`ErrorKind::InvalidConfig`] error for this URL, with `why` as the reason.
    pub fn invalid(&self, why: impl fmt::Display) -> Error {
        Error::new(ErrorKind::InvalidConfig, format!("invalid {} URL: {why}", self.url.scheme()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn url(text: &str) -> LockUrl {
        text.parse().unwrap()
    }

    #[test]
    fn options_are_read_by_type() {
        let url = url("test://h?on=true&off=false&wait=1m%2030s&n=7&name=a%26b");
        let mut settings = url.settings();
        assert_eq!(settings.hosts().len(), 1);
        assert_eq!(settings.flag("on").unwrap(), Some(true));
        assert_eq!(settings.flag("off").unwrap(), Some(false));
        assert_eq!(settings.duration("wait").unwrap(), Some(Duration::from_secs(90)));
        assert_eq!(settings.parse("n", "a digit").unwrap(), Some(7_u8));
        assert_eq!(settings.text("name"), Some("a&b"));
        assert_eq!(settings.text("absent"), None);
        settings.finish().unwrap();
    }

    #[test]
    fn a_bad_value_is_named_with_what_is_expected() {
        let url = url("test:?on=yes&wait=5M&n=x&proxy_password=hunter2");
        let mut settings = url.settings();
        for (error, expected) in [
            (
                settings.flag("on").unwrap_err(),
                "invalid test URL: invalid value \"yes\" for option \"on\": expected true or false",
            ),
            (settings.duration("wait").unwrap_err(), "\"5M\" for option \"wait\": the unit M is ambiguous"),
            (settings.parse::<u8>("n", "a digit").unwrap_err(), "\"x\" for option \"n\": expected a digit"),
            (
                settings.parse::<u8>("proxy_password", "a digit").unwrap_err(),
                "\"***\" for option \"proxy_password\": expected",
            ),
        ] {
            assert_eq!(error.kind(), ErrorKind::InvalidConfig);
            assert!(error.to_string().contains(expected), "{error}");
        }
    }

    #[test]
    fn a_part_that_the_backend_does_not_read_is_refused() {
        for (text, expected) in [
            ("test://me@", "invalid test URL: this backend does not accept a user"),
            ("test://:hunter2@", "this backend does not accept a password"),
            ("test://h:1,i", "this backend does not accept a host (got \"h:1\")"),
            ("test:/p", "this backend does not accept a path (got \"/p\")"),
            ("test:?b=1", "unknown option \"b\"; this backend has no options"),
        ] {
            let error = url(text).settings().finish().unwrap_err();
            assert_eq!(error.kind(), ErrorKind::InvalidConfig);
            assert!(error.to_string().contains(expected), "{error}");
        }
    }

    #[test]
    fn the_error_for_an_unknown_option_lists_the_known_ones() {
        let url = url("test:?pol=1s");
        let mut settings = url.settings();
        assert_eq!(settings.flag("shared").unwrap(), None);
        assert_eq!(settings.duration("poll").unwrap(), None);
        let error = settings.finish().unwrap_err();
        assert_eq!(error.to_string(), "invalid test URL: unknown option \"pol\"; expected one of shared, poll");
    }
}
