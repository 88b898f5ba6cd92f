//! Names a backend's equivalent of an option that belongs to another backend.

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

const DATABASE: &[&str] = &["db", "dbname", "database"];

/// What a backend reads from its URLs.
pub(super) struct Accepted<'a> {
    pub(super) options: &'a [&'static str],
    pub(super) has_hosts: bool,
    /// The part of the URL that selects a set of locks, unless an option does.
    pub(super) location: Option<&'static str>,
}

impl Accepted<'_> {
    /// Returns what to write in place of the `unknown` option.
    pub(super) fn equivalent(&self, unknown: &str) -> Option<String> {
        if LOCATION.contains(&unknown) {
            return Some(self.location_advice());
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
        let subject = if unknown == *standard_name {
            "it".to_owned()
        } else {
            format!("the equivalent is {standard_name}=, which")
        };
        Some(format!("{subject} requires a scheme with TLS, such as rediss:// or etcds://"))
    }

    fn location_advice(&self) -> String {
        // Clients that already use the service would not exclude one that adds a namespace.
        let portable = "for new locks, the configuration's field namespace works on every backend";
        match self.option_in(LOCATION).or(self.location.map(str::to_owned)) {
            Some(own) => format!("the equivalent is {own}; {portable}"),
            None => portable.to_owned(),
        }
    }

    /// Returns the first option of `group` that the backend accepts, followed by `=`.
    fn option_in(&self, group: &[&str]) -> Option<String> {
        group.iter().find(|option| self.options.contains(option)).map(|option| format!("{option}="))
    }
}
