//! The typed configuration, and URL parsing.
use std::ops::Range;
use std::time::Duration;

use lock_core::{Error, ErrorKind, LockUrl, Password, Result, Tls};
use lock_net::is_tls_scheme;
use lock_redis::RedisConfig;

/// Configuration for a [`RedlockBackend`](crate::RedlockBackend): its servers and the allowed clock drift.
///
/// See `docs/backends/redlock.md` for the URL options and rolling restarts.
#[derive(Clone, Debug)]
pub struct RedlockConfig {
    pub(crate) servers: Vec<RedisConfig>,
    pub(crate) drift: f64,
}

/// The default allowance for clock drift, 1%. A real clock drifts far less, unless it is stepped.
pub(crate) const DEFAULT_DRIFT: f64 = 0.01;

const VALID_DRIFTS: Range<f64> = 0.0..0.5;
const EXPECTED_DRIFT: &str = "a fraction from 0 to less than 0.5, such as 0.01";

impl RedlockConfig {
    /// The maximum TTL of a lease. For this long after a server starts, its vote counts only if all servers agree.
    ///
    /// The limit is the same for all clients: a client with longer leases could lose a held lock to another client.
    pub const LONGEST_LEASE: Duration = Duration::from_secs(60);

    /// Creates a configuration for a set of independent servers. URL: `redlock://host1,host2,host3`.
    ///
    /// The number of servers must be odd and at least 3. All of them must use the same key prefix and database.
    ///
    /// # Errors
    ///
    /// Returns [`ErrorKind::InvalidConfig`] if the number of servers is even or less than 3, if an address is listed
    /// twice, or if a configuration uses Sentinel, a cluster, replicas, a proxy, a lock delay, or TLS on a Unix socket.
    pub fn new(servers: impl IntoIterator<Item = RedisConfig>) -> Result<Self> {
        let servers = servers.into_iter().collect::<Vec<_>>();
        if let Some(problem) = find_problem(&servers) {
            return Err(Error::new(ErrorKind::InvalidConfig, format!("redlock: {problem}")));
        }
        Ok(Self { servers, drift: DEFAULT_DRIFT })
    }

    /// Creates a configuration from a URL in one of these forms:
    ///
    /// - `redlock://[user[:password]@]host[:port],host[:port],host[:port][/database]`
    /// - `redlocks://...`, for TLS
    ///
    /// The URL accepts the option [`drift`](Self::with_drift). It also accepts the options of [`RedisConfig`], except
    /// those for Sentinel, replicas and the lock delay, and applies them to every server. See
    /// `docs/backends/redlock.md`.
    ///
    /// # Errors
    ///
    /// Returns [`ErrorKind::InvalidConfig`] if the URL has an unsupported component, an unknown option or an invalid
    /// value, or if [`new`](Self::new) rejects its servers.
    pub fn from_url(url: &LockUrl) -> Result<Self> {
        let mut settings = url.settings();
        let servers = RedisConfig::at_hosts(&mut settings, is_tls_scheme(url.scheme()))?;
        let drift = settings.parse("drift", EXPECTED_DRIFT)?.map_or(DEFAULT_DRIFT, |Drift(drift)| drift);
        settings.refuse_lock_delay("remove it: Redlock already denies a restarted server its vote for 60 s")?;
        settings.finish()?;
        Ok(Self::new(servers)?.with_drift(drift))
    }

    /// Requires TLS for the connections to all servers. A server's earlier CA file and server name still apply, unless
    /// `tls` has its own or turns verification off. The other TLS settings are replaced.
    ///
    /// URL: the scheme `redlocks`, with the options `ca`, `cert`, `key`, `tls_server_name` and `tls_verify`.
    ///
    /// If any server is at a Unix socket, every operation then fails with [`ErrorKind::InvalidConfig`].
    #[must_use]
    pub fn with_tls(mut self, tls: Tls) -> Self {
        self.servers = self.servers.into_iter().map(|server| server.with_tls(tls.clone())).collect();
        self
    }

    /// Authenticates on all servers as an ACL user, or with the password alone if `user` is empty. Replaces their
    /// earlier credentials.
    ///
    /// URL: `user:password@`, or `user@` with the option `password_file`.
    #[must_use]
    pub fn with_login(mut self, user: impl Into<String>, password: Password) -> Self {
        let user = user.into();
        self.servers = self.servers.into_iter().map(|server| server.with_login(&user, password.clone())).collect();
        self
    }

    /// Sets how much faster the servers' clocks may run than the local clock, as a fraction of the elapsed time. URL
    /// option: `drift`.
    ///
    /// The client treats each lease as shorter by this fraction. The default is 0.01 (1%), far more than a clock drifts
    /// unless it is stepped.
    ///
    /// # Panics
    ///
    /// Panics unless `drift` is at least 0 and less than 0.5.
    #[must_use]
    pub fn with_drift(mut self, drift: f64) -> Self {
        assert!(VALID_DRIFTS.contains(&drift), "invalid drift {drift}: expected {EXPECTED_DRIFT}");
        self.drift = drift;
        self
    }
}

/// Returns why Redlock cannot use these servers, if it cannot.
fn find_problem(servers: &[RedisConfig]) -> Option<String> {
    if let Some(conflict) = servers.iter().find_map(RedisConfig::redlock_conflict) {
        return Some(conflict.to_owned());
    }

    let count = servers.len();
    if count < 3 {
        return Some(format!("invalid server count {count}: expected at least 3 to tolerate a failure; use 3 or 5"));
    }
    if count.is_multiple_of(2) {
        let reason = format!("{count} servers tolerate no more failures than {}", count - 1);
        return Some(format!(
            "invalid server count {count}: expected an odd number, because {reason}; add or remove one"
        ));
    }

    let mut addresses = servers.iter().map(|server| server.address().to_string()).collect::<Vec<_>>();
    addresses.sort_unstable();
    let duplicates = addresses.windows(2).find(|pair| pair[0] == pair[1])?;
    Some(format!("{} is listed twice; list each server once", duplicates[0]))
}

/// A valid value of the URL option `drift`.
struct Drift(f64);

struct InvalidDrift;

impl std::str::FromStr for Drift {
    type Err = InvalidDrift;

    fn from_str(text: &str) -> Result<Self, InvalidDrift> {
        match text.parse() {
            Ok(drift) if VALID_DRIFTS.contains(&drift) => Ok(Self(drift)),
            _ => Err(InvalidDrift),
        }
    }
}

#[cfg(test)]
mod tests {
    use lock_core::Secret;

    use super::*;

    fn parse(url: &str) -> Result<RedlockConfig> {
        RedlockConfig::from_url(&url.parse().unwrap())
    }

    #[test]
    fn a_url_lists_the_servers_and_their_common_options() {
        let config = parse("redlock://ann:s3cret@a,b:7,[::1]/3?prefix=x:&drift=0.05").unwrap();
        let addresses = config.servers.iter().map(|server| server.address().to_string()).collect::<Vec<_>>();
        assert_eq!(addresses, ["redis at a:6379", "redis at b:7", "redis at [::1]:6379"]);
        assert!((config.drift - 0.05).abs() < f64::EPSILON);
        let debug = format!("{config:?}");
        assert!(debug.matches("prefix: \"x:\"").count() == 3 && !debug.contains("s3cret"), "{debug}");
        assert!(format!("{:?}", parse("redlocks://a,b,c?ca=/ca").unwrap()).contains("/ca"));
    }

    #[test]
    fn the_drift_is_from_zero_to_less_than_a_half() {
        let is_valid = |drift: &str| parse(&format!("redlock://a,b,c?drift={drift}")).is_ok();
        assert_eq!(["-0.0001", "0", "0.4999", "0.5"].map(is_valid), [false, true, true, false]);
    }

    #[test]
    fn the_setters_replace_the_settings_of_every_server() {
        let config = parse("redlocks://old@a,b,c?ca=/old&password_file=/old")
            .unwrap()
            .with_tls(Tls::new().with_ca("/new"))
            .with_login("ann", Password::Given(Secret::new("s3cret")));
        let debug = format!("{config:?}");
        assert_eq!(debug.matches("/new").count(), 3, "{debug}");
        assert!(!debug.contains("/old") && !debug.contains("s3cret"), "{debug}");
    }

    #[test]
    fn a_server_with_tls_on_a_unix_socket_is_rejected() {
        let servers = ["a", "b", "c"].map(|path| RedisConfig::at_socket(path).with_tls(Tls::new()));
        assert!(RedlockConfig::new(servers).unwrap_err().to_string().contains("Unix socket"));
    }

    #[test]
    fn a_server_with_a_lock_delay_is_rejected() {
        let delay = std::time::Duration::from_secs(30);
        let error = RedlockConfig::new([1, 2, 3].map(|port| RedisConfig::new("a", port).with_lock_delay(delay)));
        assert!(error.unwrap_err().to_string().contains("denies a restarted server its vote"));
    }

    #[test]
    fn an_invalid_server_list_or_option_is_rejected_with_its_reason() {
        for (url, part) in [
            ("redlock:", "invalid server count 0: expected at least 3"),
            ("redlock://a", "server count 1:"),
            ("redlock://a,b", "server count 2:"),
            ("redlock://a,b,c,d", "4 servers tolerate no more failures than 3"),
            ("redlock://a,b,a:6379", "redis at a:6379 is listed twice"),
            ("redlock://a,b,c?proxy=true", "cannot use a proxy, because it reads each server's identity and uptime"),
            ("redlock://a,b,c?drift=0.5", "expected a fraction from 0 to less than 0.5, such as 0.01"),
            ("redlock://a,b,c?drift=-1", "\"-1\""),
            ("redlock://a,b,c?drft=1", "expected one of"),
        ] {
            let error = parse(url).expect_err(url);
            assert_eq!(error.kind(), ErrorKind::InvalidConfig, "{url}");
            assert!(error.to_string().contains(part), "{url}: {error}");
        }
    }
}
