use std::sync::Arc;

use lock_core::internal::excerpt;
use lock_core::{Address, LockUrl, Password, Result, Tls};
use lock_net::tls_settings;

use crate::tls::check_supported;

/// Which ZooKeeper ensemble keeps the locks, and how.
#[derive(Clone, Debug)]
pub struct ZooKeeperConfig {
    pub(crate) servers: Vec<Address>,
    pub(crate) access: Arc<Access>,
    pub(crate) root: String,
}

/// The access to all servers.
#[derive(Clone, Debug, Default)]
pub(crate) struct Access {
    pub(crate) tls: Option<Tls>,
    pub(crate) login: Option<(String, Password)>,
    /// Whether the credentials are for SASL DIGEST-MD5 instead of the `digest` scheme.
    pub(crate) uses_sasl: bool,
    pub(crate) acl: Option<Acl>,
}

impl Access {
    /// Who may use the nodes that are made.
    pub(crate) fn acl(&self) -> Acl {
        self.acl.unwrap_or(if self.login.is_some() { Acl::Digest } else { Acl::Open })
    }
}

/// Who may use the nodes of locks.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum Acl {
    /// Everybody who reaches the ensemble.
    Open,
    /// Clients with the creator's identity: the same user and password in the `digest` scheme, or the same SASL user.
    Digest,
}

impl ZooKeeperConfig {
    /// The port on which ZooKeeper listens for clients by default.
    pub const DEFAULT_PORT: u16 = 2181;

    /// The default node under which the locks are.
    pub const DEFAULT_ROOT: &str = "/lock";

    /// The ensemble with the servers at these addresses. Name all servers, so that locks keep working when one of them
    /// fails.
    pub fn new<A: Into<Address>>(servers: impl IntoIterator<Item = A>) -> Self {
        let servers = servers.into_iter().map(Into::into).collect();
        Self { servers, access: Arc::default(), root: Self::DEFAULT_ROOT.to_owned() }
    }

    /// Reads `zookeeper://[user[:password]@]host[:port],host[:port],host[:port][/root]`, or `zookeepers://...` for the same over TLS. The
    /// options are on the [front page](crate#options).
    ///
    /// # Errors
    ///
    /// [`InvalidConfig`](lock_core::ErrorKind::InvalidConfig) for any other part or option, and for a value that is not allowed.
    pub fn from_url(url: &LockUrl) -> Result<Self> {
        let mut settings = url.settings();
        let mut config = Self::new(settings.servers(Self::DEFAULT_PORT)?);
        if url.scheme() == "zookeepers" {
            let tls = tls_settings(&mut settings)?;
            check_supported(&tls)?;
            config = config.with_tls(tls);
        }
        config = match (settings.login()?, settings.text("sasl")) {
            (_, Some(other)) if !other.eq_ignore_ascii_case("digest-md5") => {
                let message = format!(
                    "invalid SASL mechanism \"{}\": expected digest-md5; Kerberos (GSSAPI) is unsupported",
                    excerpt(other)
                );
                return Err(settings.invalid(message));
            }
            (None, Some(_)) => {
                return Err(settings.invalid("sasl=digest-md5 needs a user and a password, as in user:password@host"));
            }
            (Some((user, password)), Some(_)) => config.with_sasl_digest_md5(user, password),
            (Some((user, password)), None) => config.with_login(user, password),
            (None, None) => config,
        };
        config = match settings.text("acl") {
            None => config,
            Some("open") => config.with_acl(Acl::Open),
            Some("digest") if config.access.login.is_some() => config.with_acl(Acl::Digest),
            Some("digest") => {
                return Err(settings.invalid("acl=digest needs a user and a password, as in user:password@host"));
            }
            Some(other) => {
                return Err(
                    settings.invalid(format!("option \"acl\" is \"{}\"; expected open or digest", excerpt(other)))
                );
            }
        };
        let path = settings.path().trim_matches('/');
        if !path.is_empty() {
            if path.split('/').any(|node| matches!(node, "" | "." | "..")) {
                return Err(settings.invalid("the path has a node without a name"));
            }
            config = config.with_root(path);
        }
        settings.finish()?;
        Ok(config)
    }

    /// Speaks TLS with the servers. Connecting fails if `tls` has a server name or turns verification off, since the
    /// client crate supports neither.
    #[must_use]
    pub fn with_tls(mut self, tls: Tls) -> Self {
        Arc::make_mut(&mut self.access).tls = Some(tls);
        self
    }

    /// Logs in as this user, in ZooKeeper's scheme `digest`. By default nobody does.
    #[must_use]
    pub fn with_login(mut self, user: impl Into<String>, password: Password) -> Self {
        let access = Arc::make_mut(&mut self.access);
        access.login = Some((user.into(), password));
        access.uses_sasl = false;
        self
    }

    /// Authenticates with SASL DIGEST-MD5, as a user of the server's JAAS configuration. This replaces
    /// [`with_login`](Self::with_login). Kerberos (GSSAPI) is unsupported.
    #[must_use]
    pub fn with_sasl_digest_md5(self, user: impl Into<String>, password: Password) -> Self {
        let mut config = self.with_login(user, password);
        Arc::make_mut(&mut config.access).uses_sasl = true;
        config
    }

    /// Who may use the nodes that are made. By default it is everybody who logs in with the same user, or simply everybody if nobody logs in.
    #[must_use]
    pub fn with_acl(mut self, acl: Acl) -> Self {
        Arc::make_mut(&mut self.access).acl = Some(acl);
        self
    }

    /// The node under which the locks are, as in `/billing/locks`. It is made if it isn't there. By default it is
    /// [`DEFAULT_ROOT`](Self::DEFAULT_ROOT), so that locks stay apart from data.
    #[must_use]
    pub fn with_root(mut self, path: impl AsRef<str>) -> Self {
        let path = path.as_ref().trim_matches('/');
        self.root = if path.is_empty() { String::new() } else { format!("/{path}") };
        self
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
    fn every_part_is_read_and_no_secret_is_shown() {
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
    fn a_path_is_where_the_locks_are() {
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
    fn nodes_made_after_a_login_are_for_clients_with_the_same_login() {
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
    fn what_can_not_be_meant_is_an_error_that_says_so() {
        for (url, part) in [
            ("zookeeper://a?acl=digest", "needs a user"),
            ("zookeeper://a?sasl=digest-md5", "needs a user"),
            ("zookeeper://me:s3cret@a?sasl=gssapi", "Kerberos (GSSAPI) is unsupported"),
            ("zookeeper://a?acl=closed", "expected open or digest"),
            ("zookeeper://a/b//c", "without a name"),
            ("zookeeper://a/b/../c", "without a name"),
            ("zookeeper://a?ca=/ca", "\"ca\""),
            ("zookeepers://a?cert=/cert", "belong together"),
            ("zookeeper://a?chrot=b", "\"chrot\""),
        ] {
            let error = read(url).expect_err(url);
            assert_eq!(error.kind(), ErrorKind::InvalidConfig, "{url}");
            assert!(error.to_string().contains(part), "{url}: {error}");
            assert!(!error.to_string().contains("s3cret"), "{error}");
        }
    }
}
