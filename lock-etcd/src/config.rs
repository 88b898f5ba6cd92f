//! The typed configuration, and URL parsing.
use std::sync::Arc;

use lock_core::{Address, LockUrl, Password, Result, Tls};
use lock_net::{is_tls_scheme, merge_tls, tls_settings};

/// Configuration for an [`EtcdBackend`](crate::EtcdBackend): cluster members, TLS, authentication and key prefix.
///
/// The documentation of each method names the corresponding part of the URL. See `docs/backends/etcd.md` for all URL
/// options.
#[derive(Clone, Debug)]
pub struct EtcdConfig {
    pub(crate) servers: Vec<Address>,
    pub(crate) access: Arc<Access>,
    pub(crate) prefix: String,
}

/// The TLS settings and credentials, which apply to all members.
#[derive(Clone, Debug, Default)]
pub(crate) struct Access {
    pub(crate) tls: Option<Tls>,
    pub(crate) login: Option<(String, Password)>,
}

impl EtcdConfig {
    /// etcd's default client port.
    pub const DEFAULT_PORT: u16 = 2379;

    /// The default key prefix.
    pub const DEFAULT_PREFIX: &str = "lock/";

    /// Creates a configuration for the cluster with these member addresses. List every member, so that the client can
    /// fail over when one is unavailable.
    ///
    /// URL: the host list, as in `etcd://one,two,three:2379`.
    pub fn new<A: Into<Address>>(servers: impl IntoIterator<Item = A>) -> Self {
        let servers = servers.into_iter().map(Into::into).collect();
        Self { servers, access: Arc::default(), prefix: Self::DEFAULT_PREFIX.to_owned() }
    }

    /// Creates a configuration from `etcd://[user[:password]@]host[:port][,host[:port]...][/prefix][?options]`. The
    /// scheme `etcds` enables TLS. See `docs/backends/etcd.md` for the options.
    ///
    /// # Errors
    ///
    /// Returns [`InvalidConfig`](lock_core::ErrorKind::InvalidConfig) if the URL has an unsupported component, an
    /// unknown option or an invalid value.
    pub fn from_url(url: &LockUrl) -> Result<Self> {
        let mut settings = url.settings();
        let mut config = Self::new(settings.servers(Self::DEFAULT_PORT)?);
        if is_tls_scheme(url.scheme()) {
            config = config.with_tls(tls_settings(&mut settings)?);
        }
        if let Some((user, password)) = settings.login()? {
            config = config.with_login(user, password);
        }
        config = match (settings.path().trim_matches('/'), settings.text("prefix")) {
            ("", None) => config,
            ("", Some(prefix)) => config.with_prefix(prefix),
            (path, None) => config.with_prefix(format!("{path}/")),
            (_, Some(_)) => return Err(settings.invalid("both the path and prefix= set the key prefix; remove one")),
        };
        settings.refuse_lock_delay("remove it: etcd keeps its locks across a restart and a leader change")?;
        settings.finish()?;
        Ok(config)
    }

    /// Enables TLS for the connections to all members. An earlier CA file and server name still apply, unless `tls` has
    /// its own or turns verification off. The other TLS settings are replaced.
    ///
    /// URL: the scheme `etcds`, with the options `ca`, `cert`, `key`, `tls_server_name` and `tls_verify`.
    #[must_use]
    pub fn with_tls(mut self, tls: Tls) -> Self {
        let access = Arc::make_mut(&mut self.access);
        access.tls = Some(merge_tls(access.tls.as_ref(), tls));
        self
    }

    /// Authenticates as an etcd user, who needs a role with `readwrite` permission on the key prefix. By default, the
    /// client sends no user or password.
    ///
    /// URL: `user:password@`, or `user@` with the option `password_file`.
    #[must_use]
    pub fn with_login(mut self, user: impl Into<String>, password: Password) -> Self {
        Arc::make_mut(&mut self.access).login = Some((user.into(), password));
        self
    }

    /// Sets the prefix of all keys. The default, [`DEFAULT_PREFIX`](Self::DEFAULT_PREFIX), keeps locks separate from
    /// application data.
    ///
    /// The prefix may be empty, in which case the lock `NAME` is mutually exclusive with `etcdctl lock NAME`.
    ///
    /// URL: either the path (`/billing` sets the prefix `billing/`) or the option `prefix`, which is used verbatim.
    #[must_use]
    pub fn with_prefix(mut self, prefix: impl Into<String>) -> Self {
        self.prefix = prefix.into();
        self
    }
}

#[cfg(test)]
mod tests {
    use lock_core::ErrorKind;

    use super::*;

    fn parse(url: &str) -> Result<EtcdConfig> {
        EtcdConfig::from_url(&url.parse().unwrap())
    }

    #[test]
    fn every_url_part_is_parsed_and_debug_hides_the_password() {
        let config = parse("etcds://ann:s3cret@a,b:7,[::1]/billing/locks?ca=/ca&cert=/cert&key=/key").unwrap();
        let servers = config.servers.iter().map(ToString::to_string).collect::<Vec<_>>();
        assert_eq!(servers, ["a:2379", "b:7", "[::1]:2379"]);
        let debug = format!("{config:?}");
        for part in ["ann", "/ca", "/cert", "/key", "billing/locks/"] {
            assert!(debug.contains(part), "{debug}");
        }
        assert!(!debug.contains("s3cret"), "{debug}");
    }

    #[test]
    fn the_path_or_the_prefix_option_sets_the_key_prefix() {
        for (url, prefix) in [
            ("etcd://a", "lock/"),
            ("etcd://a/", "lock/"),
            ("etcd://a/billing", "billing/"),
            ("etcd://a/billing/", "billing/"),
            ("etcd://a?prefix=", ""),
            ("etcd://a?prefix=/billing:", "/billing:"),
        ] {
            assert_eq!(parse(url).unwrap().prefix, prefix, "{url}");
        }
    }

    #[test]
    fn an_invalid_url_fails_with_an_error_that_names_the_mistake() {
        for (url, part) in [
            ("etcd://a/b?prefix=c", "both the path and prefix="),
            ("etcd://a?ca=/ca", "\"ca\""),
            ("etcds://a?cert=/cert", "must be set together"),
            ("etcd://a?prefx=b", "\"prefx\""),
        ] {
            let error = parse(url).expect_err(url);
            assert_eq!(error.kind(), ErrorKind::InvalidConfig, "{url}");
            assert!(error.to_string().contains(part), "{url}: {error}");
            assert!(!error.to_string().contains("s3cret"), "{error}");
        }
    }
}
