//! The typed configuration, and URL parsing.
use std::sync::Arc;

use lock_core::internal::excerpt;
use lock_core::{Address, LockUrl, Password, Result, Settings, Tls};
use lock_net::{is_tls_scheme, merge_tls, tls_settings};

use crate::connection::tls::check_supported;

/// Configuration for a [`ZooKeeperBackend`](crate::ZooKeeperBackend): servers, TLS, authentication, ACL and root znode.
///
/// The documentation of each method names the corresponding part of the URL. See `docs/backends/zookeeper.md` for all
/// URL options.
#[derive(Clone, Debug)]
pub struct ZooKeeperConfig {
    pub(crate) servers: Vec<Address>,
    pub(crate) access: Arc<Access>,
    pub(crate) root: String,
}

/// The TLS, authentication and ACL settings, which apply to all servers.
#[derive(Clone, Debug, Default)]
pub(crate) struct Access {
    pub(crate) tls: Option<Tls>,
    pub(crate) login: Option<(String, Password)>,
    /// Whether the credentials are for SASL DIGEST-MD5 instead of the `digest` scheme.
    pub(crate) uses_sasl: bool,
    pub(crate) acl: Option<Acl>,
}

impl Access {
    /// Returns the ACL for new znodes.
    pub(crate) fn acl(&self) -> Acl {
        self.acl.unwrap_or(if self.login.is_some() { Acl::Digest } else { Acl::Open })
    }
}

/// The ACL of the znodes that the backend creates.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum Acl {
    /// Grants all permissions to every client (`world:anyone`).
    Open,
    /// Grants all permissions to clients with the creator's identity: the same user and password in the `digest`
    /// scheme, or the same SASL user. Requires authentication.
    Digest,
}

impl ZooKeeperConfig {
    /// ZooKeeper's default client port.
    pub const DEFAULT_PORT: u16 = 2181;

    /// The default parent znode of all locks.
    pub const DEFAULT_ROOT: &str = "/lock";

    /// Creates a configuration for the ensemble with these server addresses. List every server, so that the client can
    /// fail over when one is unavailable.
    ///
    /// URL: the host list, as in `zookeeper://one,two,three:2181`.
    pub fn new<A: Into<Address>>(servers: impl IntoIterator<Item = A>) -> Self {
        let servers = servers.into_iter().map(Into::into).collect();
        Self { servers, access: Arc::default(), root: Self::DEFAULT_ROOT.to_owned() }
    }

    /// Creates a configuration from `zookeeper://[user[:password]@]host[:port][,host[:port]...][/root][?options]`. The
    /// scheme `zookeepers` enables TLS. See `docs/backends/zookeeper.md` for the options.
    ///
    /// # Errors
    ///
    /// Returns [`InvalidConfig`](lock_core::ErrorKind::InvalidConfig) if the URL has an unsupported component, an
    /// unknown option or an invalid value.
    pub fn from_url(url: &LockUrl) -> Result<Self> {
        let mut settings = url.settings();
        let mut config = Self::new(settings.servers(Self::DEFAULT_PORT)?);
        if is_tls_scheme(url.scheme()) {
            let tls = tls_settings(&mut settings)?;
            check_supported(&tls)?;
            config = config.with_tls(tls);
        }

        let login = settings.login()?;
        let uses_sasl = read_sasl(&mut settings)?;
        config = match login {
            Some((user, password)) if uses_sasl => config.with_sasl_digest_md5(user, password),
            Some((user, password)) => config.with_login(user, password),
            None if uses_sasl => {
                return Err(settings.invalid("sasl=digest-md5 needs a user and a password, as in user:password@host"));
            }
            None => config,
        };
        if let Some(acl) = read_acl(&mut settings)? {
            if acl == Acl::Digest && config.access.login.is_none() {
                return Err(settings.invalid("acl=digest needs a user and a password, as in user:password@host"));
            }
            config = config.with_acl(acl);
        }

        let path = settings.path().trim_matches('/');
        if !path.is_empty() {
            if path.split('/').any(|node| matches!(node, "" | "." | "..")) {
                return Err(settings.invalid("invalid path: expected znode names that are not empty, \".\" or \"..\""));
            }
            config = config.with_root(path);
        }

        settings.name_location("the path");
        settings.refuse_lock_delay("remove it: ZooKeeper keeps its locks across a restart and a leader change")?;
        settings.finish()?;
        Ok(config)
    }

    /// Enables TLS for the connections to all servers. An earlier CA file still applies, unless `tls` has its own. An
    /// earlier client certificate is replaced.
    ///
    /// Connecting fails if `tls` overrides the server name or disables verification, because the `zookeeper-client`
    /// crate supports neither.
    ///
    /// URL: the scheme `zookeepers`, with the options `ca`, `cert` and `key`.
    #[must_use]
    pub fn with_tls(mut self, tls: Tls) -> Self {
        let access = Arc::make_mut(&mut self.access);
        access.tls = Some(merge_tls(access.tls.as_ref(), tls));
        self
    }

    /// Authenticates with ZooKeeper's `digest` scheme. This replaces an earlier choice of SASL. By default, the client
    /// sends no user or password.
    ///
    /// URL: `user:password@`, or `user@` with the option `password_file`.
    #[must_use]
    pub fn with_login(mut self, user: impl Into<String>, password: Password) -> Self {
        let access = Arc::make_mut(&mut self.access);
        access.login = Some((user.into(), password));
        access.uses_sasl = false;
        self
    }

    /// Authenticates with SASL DIGEST-MD5, as a user of the server's JAAS configuration. This replaces
    /// [`with_login`](Self::with_login). Kerberos (GSSAPI) is unsupported.
    ///
    /// URL: the option `sasl=digest-md5`, with a user and a password.
    #[must_use]
    pub fn with_sasl_digest_md5(self, user: impl Into<String>, password: Password) -> Self {
        let mut config = self.with_login(user, password);
        Arc::make_mut(&mut config.access).uses_sasl = true;
        config
    }

    /// Sets the ACL of the znodes that the backend creates. The default is [`Acl::Digest`] if credentials are
    /// configured, and [`Acl::Open`] otherwise.
    ///
    /// URL: the option `acl=open` or `acl=digest`.
    #[must_use]
    pub fn with_acl(mut self, acl: Acl) -> Self {
        Arc::make_mut(&mut self.access).acl = Some(acl);
        self
    }

    /// Sets the parent znode of all locks, such as `/billing/locks`. The backend creates it if it does not exist. The
    /// default, [`DEFAULT_ROOT`](Self::DEFAULT_ROOT), keeps locks separate from application data.
    ///
    /// URL: the path, as in `zookeeper://host/billing/locks`.
    #[must_use]
    pub fn with_root(mut self, path: impl AsRef<str>) -> Self {
        let path = path.as_ref().trim_matches('/');
        self.root = if path.is_empty() { String::new() } else { format!("/{path}") };
        self
    }
}

/// Returns whether the URL enables SASL.
fn read_sasl(settings: &mut Settings<'_>) -> Result<bool> {
    let Some(mechanism) = settings.text("sasl") else { return Ok(false) };
    if !mechanism.eq_ignore_ascii_case("digest-md5") {
        let message = format!(
            "invalid SASL mechanism \"{}\": expected digest-md5; Kerberos (GSSAPI) is unsupported",
            excerpt(mechanism)
        );
        return Err(settings.invalid(message));
    }
    Ok(true)
}

fn read_acl(settings: &mut Settings<'_>) -> Result<Option<Acl>> {
    match settings.text("acl") {
        None => Ok(None),
        Some("open") => Ok(Some(Acl::Open)),
        Some("digest") => Ok(Some(Acl::Digest)),
        Some(other) => Err(settings.invalid(format!("invalid acl \"{}\": expected open or digest", excerpt(other)))),
    }
}

#[cfg(test)]
mod tests {
    use lock_core::ErrorKind;

    use super::*;

    fn read(url: &str) -> Result<ZooKeeperConfig> {
        ZooKeeperConfig::from_url(&url.parse().unwrap())
    }

    #[test]
    fn every_url_part_is_parsed_and_debug_output_hides_the_password() {
        let config = read("zookeepers://ann:s3cret@a,b:7,[::1]/billing/locks?ca=/ca&cert=/cert&key=/key").unwrap();
        let servers = config.servers.iter().map(ToString::to_string).collect::<Vec<_>>();
        assert_eq!(servers, ["a:2181", "b:7", "[::1]:2181"]);
        let shown = format!("{config:?}");
        for part in ["ann", "/ca", "/cert", "/key", "/billing/locks"] {
            assert!(shown.contains(part), "{shown}");
        }
        assert!(!shown.contains("s3cret"), "{shown}");
    }

    #[test]
    fn the_url_path_is_the_root_znode() {
        for (url, root) in [
            ("zookeeper://a", "/lock"),
            ("zookeeper://a/", "/lock"),
            ("zookeeper://a/billing", "/billing"),
            ("zookeeper://a/billing/locks/", "/billing/locks"),
        ] {
            assert_eq!(read(url).unwrap().root, root, "{url}");
        }
    }

    #[test]
    fn credentials_make_digest_the_default_acl() {
        for (url, acl) in [
            ("zookeeper://a", Acl::Open),
            ("zookeeper://me:s3cret@a", Acl::Digest),
            ("zookeeper://me:s3cret@a?acl=digest", Acl::Digest),
            ("zookeeper://me:s3cret@a?acl=open", Acl::Open),
        ] {
            assert_eq!(read(url).unwrap().access.acl(), acl, "{url}");
        }
    }

    #[test]
    fn an_invalid_url_is_rejected_with_the_reason() {
        for (url, part) in [
            ("zookeeper://a?acl=digest", "needs a user"),
            ("zookeeper://a?sasl=digest-md5", "needs a user"),
            ("zookeeper://me:s3cret@a?sasl=gssapi", "Kerberos (GSSAPI) is unsupported"),
            ("zookeeper://a?acl=closed", "expected open or digest"),
            ("zookeeper://a/b//c", "invalid path: expected znode names"),
            ("zookeeper://a/b/../c", "invalid path: expected znode names"),
            ("zookeeper://a?ca=/ca", "\"ca\""),
            ("zookeepers://a?cert=/cert", "must be set together"),
            ("zookeeper://a?chrot=b", "\"chrot\""),
        ] {
            let error = read(url).expect_err(url);
            assert_eq!(error.kind(), ErrorKind::InvalidConfig, "{url}");
            assert!(error.to_string().contains(part), "{url}: {error}");
            assert!(!error.to_string().contains("s3cret"), "{error}");
        }
    }
}
