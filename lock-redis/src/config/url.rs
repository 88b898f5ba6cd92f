//! Reads a [`RedisConfig`] from a URL.
use std::path::PathBuf;
use std::time::Duration;

use lock_core::internal::{URL_LIMIT, excerpt, truncate};
use lock_core::{Host, LockUrl, Password, Result, Secret, Settings, Tls};
use lock_net::{is_tls_scheme, tls_settings};

use crate::config::sentinel::SentinelConfig;
use crate::config::{Endpoint, RedisConfig, Role};

impl RedisConfig {
    /// Creates a configuration from a URL in one of these forms:
    ///
    /// - `redis://[user[:password]@]host[:port][/database]`, or `valkey://...`
    /// - `rediss://...` or `valkeys://...`, for TLS
    /// - `redis+unix:///path/to/redis.sock`
    /// - `redis+sentinel://[user[:password]@]host[:port][,host[:port]...]/service[/database]`
    /// - `redis+cluster://[user[:password]@]host[:port][,host[:port]...]`
    /// - `rediss+sentinel://...` or `rediss+cluster://...`, for TLS
    ///
    /// See `docs/backends/redis.md` for the options.
    ///
    /// # Errors
    ///
    /// Returns [`InvalidConfig`](lock_core::ErrorKind::InvalidConfig) if the URL does not specify exactly one server,
    /// Sentinel service or cluster, or has an unsupported component, an unknown option or an invalid value.
    pub fn from_url(url: &LockUrl) -> Result<Self> {
        let mut settings = url.settings();
        let has_tls = is_tls_scheme(url.scheme());
        let config = match url.scheme() {
            "redis+unix" => at_socket(&mut settings)?,
            "redis+sentinel" | "rediss+sentinel" | "valkey+sentinel" | "valkeys+sentinel" => {
                via_sentinel(&mut settings, has_tls)?
            }
            "redis+cluster" | "rediss+cluster" | "valkey+cluster" | "valkeys+cluster" => {
                in_cluster(&mut settings, has_tls)?
            }
            _ => at_host(&mut settings, has_tls)?,
        };
        let mut config = with_replica_options(config, &mut settings)?;
        config.lock_delay = settings.duration("lock_delay")?;
        if let Some(conflict) = config.conflict() {
            return Err(settings.invalid(conflict));
        }
        settings.finish()?;
        Ok(config)
    }

    /// Creates one configuration for each host of a URL. All of them share the URL's credentials, database and options.
    ///
    /// The TLS options are read only if `has_tls` is `true`. Call [`Settings::finish`] afterwards to reject unknown
    /// options.
    ///
    /// # Errors
    ///
    /// Returns [`InvalidConfig`](lock_core::ErrorKind::InvalidConfig) if the database or an option has an invalid
    /// value, or if two settings conflict.
    pub fn at_hosts(settings: &mut Settings<'_>, has_tls: bool) -> Result<Vec<Self>> {
        let path = settings.path().trim_start_matches('/');
        let database = database(settings, path, "redis://localhost/0")?;
        let tls = if has_tls { Some(tls(settings)?) } else { None };
        // Each host replaces this endpoint with its own.
        let placeholder = Endpoint::Unix { path: PathBuf::new(), tls: None };
        let common = Self::at(placeholder).with_database(database).with_options(settings)?;
        let config_for = |host: &Host| {
            let server = (host.name(), host.port().unwrap_or(Self::DEFAULT_PORT)).into();
            Self { endpoint: Endpoint::Tcp { server, tls: tls.clone(), role: Role::Any }, ..common.clone() }
        };
        Ok(settings.hosts().iter().map(config_for).collect())
    }

    /// Reads the options that do not depend on the kind of address.
    fn with_options(mut self, settings: &mut Settings<'_>) -> Result<Self> {
        self.user = settings.user().map(Secret::new);
        self.password = settings.password_or_file()?;
        if let Some(prefix) = settings.text("prefix") {
            self.prefix = prefix.to_owned();
        }
        self.is_eviction_allowed = match settings.text("eviction") {
            None => false,
            Some("allowed") => true,
            Some(other) => {
                return Err(settings.invalid(format!("invalid eviction \"{}\": expected allowed", excerpt(other))));
            }
        };
        self.deletes_foreign = settings.flag("delete_foreign")?.unwrap_or(false);
        self.is_proxied = settings.flag("proxy")?.unwrap_or(false);
        // The bare numbers are accepted because other Redis clients use them in their URLs.
        self.is_resp2 = match settings.text("protocol").map(str::to_ascii_lowercase).as_deref() {
            Some("resp3" | "3") if self.is_proxied => {
                return Err(settings.invalid("proxy=true uses RESP2; remove the option protocol"));
            }
            Some("resp3" | "3") | None => false,
            Some("resp2" | "2") => true,
            Some(other) => {
                let message = format!("invalid protocol \"{}\": expected resp2 or resp3", excerpt(other));
                return Err(settings.invalid(message));
            }
        };
        Ok(self)
    }
}

/// Reads the TLS options, and `ssl_cert_reqs` in the spellings of redis-py and Celery.
fn tls(settings: &mut Settings<'_>) -> Result<Tls> {
    let tls = tls_settings(settings)?;
    let Some(value) = settings.text("ssl_cert_reqs") else { return Ok(tls) };
    if settings.text("tls_verify").is_some() {
        return Err(settings.invalid("ssl_cert_reqs and tls_verify both control verification; keep one of them"));
    }
    match value.to_ascii_lowercase().trim_start_matches("cert_") {
        "none" => Ok(tls.without_verification()),
        // Python verifies the server's certificate in both modes.
        "required" | "optional" => Ok(tls),
        _ => Err(settings.invalid(format!("invalid ssl_cert_reqs \"{}\": expected none or required", excerpt(value)))),
    }
}

/// Reads the database number from `path` or from the option `db`.
fn database(settings: &mut Settings<'_>, path: &str, example: &str) -> Result<u32> {
    let option = settings.parse("db", "a database number")?;
    if path.is_empty() {
        return Ok(option.unwrap_or(0));
    }
    match path.parse() {
        Ok(number) if option.is_none_or(|option| option == number) => Ok(number),
        Ok(_) => Err(settings.invalid("the path and the option \"db\" select different databases; keep one of them")),
        Err(_) => Err(settings.invalid(format!(
            "invalid path: expected a database number, as in {example}; for a key prefix, use prefix="
        ))),
    }
}

fn at_host(settings: &mut Settings<'_>, has_tls: bool) -> Result<RedisConfig> {
    match settings.hosts().len() {
        0 => Err(settings.invalid("missing host: expected a URL such as redis://localhost")),
        1 => Ok(RedisConfig::at_hosts(settings, has_tls)?.remove(0)),
        several => {
            let hosts = Vec::from_iter(settings.hosts().iter().map(ToString::to_string)).join(",");
            let hosts = truncate(&hosts, URL_LIMIT);
            let scheme = if has_tls { "rediss" } else { "redis" };
            Err(settings.invalid(format!(
                "expected one host, got {several}; for Sentinel, use {scheme}+sentinel://{hosts}/SERVICE, and for \
                 Redis Cluster, {scheme}+cluster://{hosts}"
            )))
        }
    }
}

fn via_sentinel(settings: &mut Settings<'_>, has_tls: bool) -> Result<RedisConfig> {
    const EXAMPLE: &str = "redis+sentinel://one,two,three/mymaster";

    let addresses = settings.servers(SentinelConfig::DEFAULT_PORT)?;
    let path = settings.path().trim_start_matches('/');
    let (service, database_path) = path.split_once('/').unwrap_or((path, ""));
    if service.is_empty() {
        return Err(settings.invalid(format!("missing service name: expected a URL such as {EXAMPLE}")));
    }
    let database = database(settings, database_path, &format!("{EXAMPLE}/0"))?;
    let mut sentinels = SentinelConfig::new(addresses, service);
    sentinels.tls = if has_tls { Some(tls(settings)?) } else { None };
    sentinels.user = settings.text("sentinel_username").filter(|user| !user.is_empty()).map(Secret::new);
    sentinels.password = match (settings.text("sentinel_password"), settings.text("sentinel_password_file")) {
        (Some(_), Some(_)) => {
            return Err(settings.invalid("both sentinel_password and sentinel_password_file are set; keep one of them"));
        }
        (Some(password), None) => Some(Password::Given(Secret::new(password))),
        (None, file) => file.map(|file| Password::InFile(file.into())),
    };
    RedisConfig::via_sentinel(sentinels).with_database(database).with_options(settings)
}

fn in_cluster(settings: &mut Settings<'_>, has_tls: bool) -> Result<RedisConfig> {
    let seeds = settings.servers(RedisConfig::DEFAULT_PORT)?;
    let path = settings.path().trim_start_matches('/');
    let database = database(settings, path, "redis+cluster://one,two/0")?;
    let tls = if has_tls { Some(tls(settings)?) } else { None };
    RedisConfig::at(Endpoint::Cluster { seeds, tls }).with_database(database).with_options(settings)
}

fn with_replica_options(config: RedisConfig, settings: &mut Settings<'_>) -> Result<RedisConfig> {
    let replicas = settings.parse("replicas", "a number of replicas")?;
    match (replicas, settings.duration("replica_timeout")?) {
        (_, Some(Duration::ZERO)) => Err(settings.invalid("invalid replica_timeout 0: expected a positive duration")),
        (None, Some(_)) => Err(settings.invalid("replica_timeout has no effect without replicas; add replicas=1")),
        (Some(replicas), Some(timeout)) => Ok(config.with_replicas(replicas).with_replica_timeout(timeout)),
        (replicas, None) => Ok(config.with_replicas(replicas.unwrap_or(0))),
    }
}

fn at_socket(settings: &mut Settings<'_>) -> Result<RedisConfig> {
    let path = settings.path();
    if path.is_empty() {
        return Err(settings.invalid("missing socket path: expected a URL such as redis+unix:///run/redis/redis.sock"));
    }
    let database = settings.parse("db", "a database number")?.unwrap_or(0);
    RedisConfig::at_socket(path).with_database(database).with_options(settings)
}

#[cfg(test)]
mod tests {
    use lock_core::ErrorKind;

    use super::*;

    fn read(url: &str) -> Result<RedisConfig> {
        RedisConfig::from_url(&url.parse().unwrap())
    }

    #[test]
    fn a_url_needs_only_a_host() {
        let config = read("redis://db").unwrap();
        assert_eq!(config.address().to_string(), "redis at db:6379");
        assert_eq!((config.database, config.prefix.as_str(), config.is_eviction_allowed), (0, "lock:", false));
    }

    #[test]
    fn every_part_and_option_is_read_and_no_secret_is_shown() {
        let config = read("rediss://ann:s3cret@[::1]:7/3?prefix=&eviction=allowed&ca=/ca&cert=/cert&key=/key").unwrap();
        assert_eq!(config.address().to_string(), "redis at [::1]:7");
        assert_eq!((config.database, config.prefix.as_str(), config.is_eviction_allowed), (3, "", true));
        let shown = format!("{config:?}");
        assert_eq!(config.user, Some(Secret::new("ann")));
        for part in ["/ca", "/cert", "/key"] {
            assert!(shown.contains(part), "{shown}");
        }
        assert!(!shown.contains("s3cret"), "{shown}");
    }

    #[test]
    fn a_sentinel_url_has_separate_credentials_and_shows_neither() {
        let options = "sentinel_username=watcher&sentinel_password=s3cret2&replicas=2&replica_timeout=200ms&ca=/ca";
        let config = read(&format!("rediss+sentinel://ann:s3cret1@a,b:7,[::1]/main/3?{options}")).unwrap();
        assert_eq!(config.address().to_string(), "redis service \"main\"");
        assert_eq!((config.database, config.replicas, config.replica_timeout), (3, 2, Duration::from_millis(200)));
        let Endpoint::Sentinel(sentinels) = &config.endpoint else { panic!("{config:?}") };
        assert_eq!(sentinels.sentinels, [("a", 26379), ("b", 7), ("::1", 26379)].map(Into::into));
        assert_eq!(sentinels.user, Some(Secret::new("watcher")));
        assert_eq!(sentinels.password.as_ref().unwrap().read().unwrap().expose(), "s3cret2");
        assert_eq!(config.password.as_ref().unwrap().read().unwrap().expose(), "s3cret1");
        assert_eq!(config.tls().unwrap().ca(), Some("/ca".as_ref()));
        assert!(!format!("{config:?}").contains("s3cret"), "{config:?}");
    }

    #[test]
    fn a_socket_has_its_database_as_an_option() {
        let config = read("redis+unix://ann:x@/run/redis.sock?db=2&password_file=/p");
        assert!(config.unwrap_err().to_string().contains("password_file"));
        let config = read("redis+unix:///run/redis.sock?db=2&password_file=/p").unwrap();
        assert_eq!((config.address().to_string().as_str(), config.database), ("redis at /run/redis.sock", 2));
        assert!(matches!(config.password, Some(Password::InFile(_))));
    }

    #[test]
    fn an_invalid_url_is_rejected_with_the_reason() {
        for (url, part) in [
            ("redis:", "missing host"),
            ("redis://a,b:7/main", "for Sentinel, use redis+sentinel://a,b:7/SERVICE"),
            ("redis+sentinel://a,b", "missing service name"),
            ("redis+sentinel:/main", "missing host"),
            ("redis+sentinel://a,a:26379/main", "duplicate host"),
            ("redis+sentinel://a/main/x", "a database number"),
            ("redis+sentinel://a/main/1?db=2", "different databases"),
            ("redis+sentinel://a/main?sentinel_password=x&sentinel_password_file=/p", "keep one of them"),
            ("redis+sentinel://a/main?sentinelPassword=x", "expected one of db, sentinel_username, sentinel_password"),
            ("rediss://a,b:7", "for Redis Cluster, rediss+cluster://a,b:7"),
            ("redis+cluster:", "missing host"),
            ("redis+cluster://a/1", "invalid database for a cluster"),
            ("redis+cluster://a?prefix=a{", "invalid prefix for a cluster"),
            ("redis+cluster://a?prefix=a{}{b}", "invalid prefix for a cluster"),
            ("redis+cluster://a?proxy=true", "the proxy's own address"),
            ("redis+sentinel://a/main?proxy=true", "the proxy's own address"),
            ("redis://a/1?proxy=true", "do not forward SELECT"),
            ("redis://a?proxy=true&replicas=1", "do not forward WAIT"),
            ("redis://a?proxy=true&protocol=3", "uses RESP2"),
            ("redis://a?proxy=envoy", "true or false"),
            ("redis://a?protocol=resp1", "expected resp2 or resp3"),
            ("redis://a?replicas=all", "a number of replicas"),
            ("redis://a?replicas=1&replica_timeout=0", "a positive duration"),
            ("redis://a?replica_timeout=1s", "add replicas=1"),
            ("redis://a?lock_delay=0", "for no delay, omit it"),
            ("redis://a?lock_delay=99ms", "expected 100ms to 24h"),
            ("redis://a?lock_delay=25h", "expected 100ms to 24h"),
            ("redis://a?lock_delay=true", "\"lock_delay\""),
            ("redis://a?lock_delay=5s&proxy=true", "its own marker"),
            ("redis+cluster://a?lock_delay=5s", "prefix={locks}:"),
            ("redis://a/x", "a database number"),
            ("redis://a/-1", "a database number"),
            ("redis://a?ca=/ca", "\"ca\""),
            ("rediss://a?cert=/cert", "must be set together"),
            ("redis://a?eviction=yes", "allowed"),
            ("redis://a?prefx=b", "\"prefx\""),
            ("redis+unix:", "socket"),
            ("redis+unix://host/path", "host"),
        ] {
            let error = read(url).expect_err(url);
            assert_eq!(error.kind(), ErrorKind::InvalidConfig, "{url}");
            assert!(error.to_string().contains(part), "{url}: {error}");
        }
    }
}
