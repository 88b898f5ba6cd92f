//! Suggests a replacement when a URL uses an option that belongs to a different backend, or to the configuration.

/// The options that select a set of locks on a server.
const LOCATION: &[&str] = &["prefix", "lock_schema", "schema", "namespace"];

/// The options that turn TLS on.
const TLS_MODE: &[&str] = &["sslmode", "ssl-mode", "ssl_mode", "sslMode", "ssl", "tls"];

/// The spellings of each TLS setting. The first is the standard name, which every backend uses.
const TLS_SETTINGS: [&[&str]; 5] = [
    &["ca", "sslrootcert", "sslca", "ssl-ca", "ssl_ca"],
    &["cert", "sslcert", "ssl-cert", "ssl_cert"],
    &["key", "sslkey", "ssl-key", "ssl_key"],
    &["tls_verify", "ssl_cert_reqs"],
    &["tls_server_name"],
];

/// The options that select a database.
const DATABASE: &[&str] = &["db", "dbname", "database"];

/// The fields of a configuration that some backends, or all, do not accept in a URL. `namespace` is in [`LOCATION`].
const FIELDS: &[&str] = &[
    "ttl",
    "wait",
    "op_timeout",
    "connect_timeout",
    "label",
    "token_offset",
    "require",
    "migrate_to",
    "takeover_delay",
];

/// What a backend reads from its URLs.
pub(super) struct Accepted<'a> {
    pub(super) options: &'a [&'static str],
    pub(super) has_hosts: bool,
    /// The name of the URL part that selects a set of locks, for a backend that does not use an option for this.
    pub(super) location: Option<&'static str>,
}

impl Accepted<'_> {
    /// Returns advice on what to write in place of the `unknown` option, or `None` if there is no equivalent.
    pub(super) fn equivalent(&self, unknown: &str) -> Option<String> {
        if LOCATION.contains(&unknown) {
            return Some(self.location_advice());
        }
        if let Some(field) = FIELDS.iter().find(|field| **field == unknown.replace('-', "_")) {
            return Some(format!("{field} is a field of the configuration, beside url, and not a part of the URL"));
        }
        let group = TLS_SETTINGS.into_iter().chain([TLS_MODE, DATABASE]).find(|group| group.contains(&unknown))?;
        if let Some(option) = self.option_in(group) {
            return Some(format!("the equivalent is {option}"));
        }
        if group == DATABASE || !self.has_hosts {
            return None;
        }
        if group == TLS_MODE {
            return Some("a scheme selects TLS, such as rediss://, etcds:// or an endpoint's https://".to_owned());
        }
        // A backend that reads `ca` already uses TLS, so another scheme would not help.
        if self.options.contains(&"ca") {
            return None;
        }
        let standard_name = group.first()?;
        if unknown == *standard_name {
            return Some("it requires a scheme with TLS, such as rediss:// or etcds://".to_owned());
        }
        Some(format!(
            "the equivalent is {standard_name}=, which requires a scheme with TLS, such as rediss:// or etcds://"
        ))
    }

    fn location_advice(&self) -> String {
        // Recommend a namespace only for new locks. A client that adds a namespace uses different locks than the
        // clients that already use the service, so there would be no mutual exclusion between them.
        let namespace_advice = "for new locks, the configuration's field namespace works on every backend";
        match self.option_in(LOCATION).or(self.location.map(str::to_owned)) {
            Some(equivalent) => format!("the equivalent is {equivalent}; {namespace_advice}"),
            None => namespace_advice.to_owned(),
        }
    }

    /// Returns the first option of `group` that the backend accepts, followed by `=`.
    fn option_in(&self, group: &[&str]) -> Option<String> {
        group.iter().find(|option| self.options.contains(option)).map(|option| format!("{option}="))
    }
}
