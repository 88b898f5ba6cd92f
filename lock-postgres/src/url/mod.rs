//! Reads a connection URL with libpq's options.
use std::path::Path;
use std::time::Duration;

use lock_core::{Address, LockUrl, Password, Result, Secret, Settings, Tls};
use lock_net::check_tls;
use tokio_postgres::config::{ChannelBinding, SslNegotiation};

use crate::PostgresConfig;
use crate::config::Endpoint;
use crate::tls::TlsPolicy;

/// The options of libpq and of other drivers that concern only an application's own connections.
const IGNORED: [&str; 34] = [
    "binary_parameters",
    "client_encoding",
    "connection_limit",
    "currentSchema",
    "default_query_exec_mode",
    "encoding",
    "gsslib",
    "keepalives",
    "keepalives_count",
    "keepalives_idle",
    "keepalives_interval",
    "krbsrvname",
    "load_balance_hosts",
    "pool",
    "pool_health_check_period",
    "pool_max_conn_idle_time",
    "pool_max_conn_lifetime",
    "pool_max_conns",
    "pool_min_conns",
    "pool_timeout",
    "prepared_statements",
    "reconnect",
    "search_path",
    "socket_timeout",
    "sslcompression",
    "sslsni",
    "statement-cache-capacity",
    "statement_cache_size",
    "statement_timeout",
    "supa",
    "tcp_user_timeout",
    "timezone",
    "TimeZone",
    "uselibpqcompat",
];

impl PostgresConfig {
    /// Creates a configuration from `postgres://[user[:password]@][host[:port][,host...]][/database][?options]`, such
    /// as an application's `DATABASE_URL`. See `docs/postgres.md` for the options.
    ///
    /// # Errors
    ///
    /// Returns [`InvalidConfig`](lock_core::ErrorKind::InvalidConfig) if the URL lacks a host or a database, or has an
    /// unknown option or an invalid value.
    pub fn from_url(url: &LockUrl) -> Result<Self> {
        let mut settings = url.settings();
        let config = Self::from_settings(&mut settings)?;
        IGNORED.into_iter().for_each(|option| _ = settings.unlisted(option));
        settings.refuse_lock_delay(
            "PostgreSQL keeps its locks across a restart; for a failover, use a synchronous standby",
        )?;
        settings.finish()?;
        Ok(config)
    }

    fn from_settings(settings: &mut Settings<'_>) -> Result<Self> {
        let user = settings.user();
        let user = either(settings, "the user", user, "user")?;
        let path = settings.path().strip_prefix('/').filter(|path| !path.is_empty());
        let database = either(settings, "the database", path, "dbname")?.or(user);
        let endpoints = endpoints(settings)?;
        let database = database.ok_or_else(|| settings.invalid("missing database; expected //host/database"))?;
        let mut config = Self::at(endpoints, database.to_owned());
        config.user = user.map(Secret::new);
        config.password = match (settings.password_or_file()?, settings.text("password")) {
            (Some(_), Some(_)) => return Err(settings.invalid("the password is set twice; keep one of them")),
            (password, option) => password.or(option.map(|option| Password::Given(Secret::new(option)))),
        };
        config.tls = tls(settings)?;
        let own_schema = settings.text("lock_schema");
        if let Some(schema) = own_schema.or(settings.text("schema")) {
            config = config.with_schema(schema).map_err(|error| settings.invalid(error))?;
        }
        config.is_schema_chosen = own_schema.is_some();
        config.creates_schema = settings.flag("create_schema")?.unwrap_or(true);
        config.reads_environment = settings.flag("pg_env")?.unwrap_or(true);
        let is_pooled = settings.flag("pgbouncer")?.unwrap_or(false);
        config.listens = settings.flag("notify")?.unwrap_or(!is_pooled);
        if let Some(name) = settings.text("application_name").or(settings.text("fallback_application_name")) {
            name.clone_into(&mut config.application_name);
        }
        config.options = settings.text("options").map(Secret::new);
        let timeout = settings.duration("connect_timeout")?.filter(|timeout| !timeout.is_zero());
        // A deadline further ahead could overflow.
        config.connect_timeout = timeout.map(|timeout| timeout.min(Duration::from_secs(u32::MAX.into())));
        // Locks need the primary, which each of these values accepts.
        choice(settings, "target_session_attrs", &["any", "read-write", "primary", "prefer-standby"])?;
        choice(settings, "gssencmode", &["disable", "prefer"])?;
        Ok(config)
    }
}

/// Returns a value that can be set in two ways: as `value`, or in `option`.
fn either<'a>(
    settings: &mut Settings<'a>,
    what: &str,
    value: Option<&'a str>,
    option: &'static str,
) -> Result<Option<&'a str>> {
    match (value, settings.text(option).filter(|other| !other.is_empty())) {
        (Some(value), Some(other)) if value != other => {
            Err(settings.invalid(format!("{what} is set again, to another value, by {option}=; keep one of them")))
        }
        (value, other) => Ok(value.or(other)),
    }
}

/// Reads an option that has one of these values.
fn choice<'a>(settings: &mut Settings<'a>, option: &'static str, values: &[&str]) -> Result<Option<&'a str>> {
    match settings.text(option) {
        Some(value) if !values.contains(&value) => {
            Err(settings.invalid(format!("invalid value for option {option:?}: expected {}", values.join(", "))))
        }
        value => Ok(value),
    }
}

fn endpoints(settings: &mut Settings<'_>) -> Result<Vec<Endpoint>> {
    let mut hosts = Vec::from_iter(settings.hosts().iter().map(|host| (host.name(), host.port())));
    if let Some(option) = settings.text("host") {
        // As in libpq, it overrides the hosts, for which some drivers require a placeholder.
        let port = |index: usize| hosts.get(index).or(hosts.first()).and_then(|(_, port)| *port);
        hosts = option.split(',').enumerate().map(|(index, host)| (host, port(index))).collect();
    }
    let ports = settings.text("port").into_iter().flat_map(|ports| ports.split(','));
    let ports: Option<Vec<u16>> = ports.map(|port| port.parse().ok().filter(|port| *port != 0)).collect();
    let ports = ports.filter(|ports| ports.len() <= 1 || ports.len() == hosts.len());
    let ports = ports.ok_or_else(|| settings.invalid("invalid port=: expected 1 to 65535, once or for each host"))?;
    if hosts.is_empty() {
        return Err(settings.invalid("missing host; expected //host/database, or ?host=/directory for a Unix socket"));
    }
    let endpoint = |(index, (host, port)): (usize, (&str, Option<u16>))| {
        let port = ports.get(index).or(ports.first()).copied().or(port).unwrap_or(PostgresConfig::DEFAULT_PORT);
        let is_name = !host.is_empty() && host.chars().all(|c| c.is_ascii_alphanumeric() || "-._".contains(c));
        if host.starts_with('/') {
            Ok(Endpoint::Unix(Path::new(host).join(format!(".s.PGSQL.{port}"))))
        } else if is_name || host.parse::<std::net::Ipv6Addr>().is_ok() {
            Ok(Endpoint::Tcp(Address::from((host, port))))
        } else {
            Err(settings.invalid("invalid host=: expected host names, IP addresses or absolute paths, without ports"))
        }
    };
    hosts.into_iter().enumerate().map(endpoint).collect()
}

/// Reads libpq's TLS options, and those that the other backends have.
fn tls(settings: &mut Settings<'_>) -> Result<TlsPolicy> {
    let modes = ["disable", "allow", "prefer", "require", "no-verify", "verify-ca", "verify-full"];
    let mode = choice(settings, "sslmode", &modes)?;
    let switch = choice(settings, "ssl", &["true", "1", "require", "false", "0"])?;
    let switch = switch.map(|switch| if matches!(switch, "false" | "0") { "disable" } else { "require" });
    if mode.zip(switch).is_some_and(|(mode, switch)| modes[..3].contains(&mode) == (switch == "require")) {
        return Err(settings.invalid("ssl= contradicts sslmode=; keep one of them"));
    }
    let verifies = settings.flag("tls_verify")?;
    let server_name = settings.text("tls_server_name");
    let own_ca = settings.text("ca");
    let ca = either(settings, "ca=", own_ca, "sslrootcert")?;
    let mut tls = match (ca, identity(settings)?) {
        (Some(file), tls) if file != "system" => tls.with_ca(file),
        (_, tls) => tls,
    };
    if let Some(name) = server_name {
        tls = tls.with_server_name(name);
    }
    let implied = match verifies {
        Some(false) => Some("no-verify"),
        _ if verifies.is_some() || own_ca.or(server_name).is_some() || ca == Some("system") => Some("verify-full"),
        _ => None,
    };
    let has_mode = mode.or(switch).or(implied).is_some();
    let mode = match (mode.or(switch), implied) {
        (None | Some("require"), Some(implied)) => implied,
        (Some("verify-ca"), _) if verifies.is_none() && server_name.is_none() && ca != Some("system") => "verify-ca",
        (Some(mode), Some(implied)) if mode != implied => {
            return Err(settings.invalid(format!("sslmode={mode} contradicts other TLS options, which mean {implied}")));
        }
        (mode, _) => mode.unwrap_or("prefer"),
    };
    let mut policy = match (mode, ca) {
        ("disable", _) => TlsPolicy::disabled(),
        ("verify-full", _) => TlsPolicy::required(tls),
        ("verify-ca", None) => return Err(settings.invalid("sslmode=verify-ca requires sslrootcert=")),
        ("no-verify", _) | ("require", None) => TlsPolicy::required(tls.without_verification()),
        // libpq would fall back to plain text for `prefer`, which defeats the verification.
        (_, Some(_)) => TlsPolicy { checks_name: false, ..TlsPolicy::required(tls) },
        (_, None) if tls.identity().is_some() => {
            TlsPolicy { is_required: false, ..TlsPolicy::required(tls.without_verification()) }
        }
        (_, None) => TlsPolicy::preferred(),
    };
    policy.settings.as_ref().map_or(Ok(()), check_tls)?;
    policy.has_mode = has_mode;
    policy.has_roots = ca.is_some() || mode == "no-verify";
    let binding = choice(settings, "channel_binding", &["disable", "prefer", "require"])?;
    policy.channel_binding = binding.map(|binding| match binding {
        "disable" => ChannelBinding::Disable,
        "require" => ChannelBinding::Require,
        _ => ChannelBinding::Prefer,
    });
    if choice(settings, "sslnegotiation", &["postgres", "direct"])? == Some("direct") {
        if !policy.is_required {
            return Err(settings.invalid("sslnegotiation=direct requires sslmode=require or stronger"));
        }
        policy.negotiation = SslNegotiation::Direct;
    }
    Ok(policy)
}

fn identity(settings: &mut Settings<'_>) -> Result<Tls> {
    let [certificate, key] = ["cert", "key"].map(|option| settings.text(option));
    match (either(settings, "cert=", certificate, "sslcert")?, either(settings, "key=", key, "sslkey")?) {
        (Some(certificate), Some(key)) => Ok(Tls::new().with_identity(certificate, key)),
        (None, None) => Ok(Tls::new()),
        _ => Err(settings.invalid("the options \"sslcert\" and \"sslkey\" must be set together")),
    }
}

#[cfg(test)]
mod tests {
    use lock_core::ErrorKind;

    use super::*;

    fn read(url: &str) -> Result<PostgresConfig> {
        PostgresConfig::from_url(&url.parse().unwrap())
    }

    #[test]
    fn the_urls_of_applications_select_their_server_and_database() {
        for (url, endpoints, database) in [
            ("postgres://app:pw@db/shop", "db:5432", "shop"),
            ("postgresql://app@a:1,[::1]/shop?target_session_attrs=read-write", "a:1 [::1]:5432", "shop"),
            ("postgres://app@db", "db:5432", "app"),
            ("postgres://app@db/", "db:5432", "app"),
            ("postgres://?host=a,::1&port=1,2&dbname=shop&user=app&password=pw", "a:1 [::1]:2", "shop"),
            ("postgres://a:1,b:2/shop?host=c,d", "c:1 d:2", "shop"),
            ("postgres://a,b/my%20shop?port=7", "a:7 b:7", "my shop"),
            ("postgres:///shop?host=/run/postgresql", "/run/postgresql/.s.PGSQL.5432", "shop"),
            ("postgres://app@localhost:7/shop?host=/cloudsql/a:b:c", "/cloudsql/a:b:c/.s.PGSQL.7", "shop"),
            ("postgres://db/shop?connection_limit=1&pool_timeout=0&pgbouncer=true&schema=public", "db:5432", "shop"),
            ("postgres://db/shop?connect_timeout=0&keepalives=1&options=-c%20search_path%3Dapp", "db:5432", "shop"),
        ] {
            let config = read(url).unwrap();
            let found = Vec::from_iter(config.endpoints.iter().map(ToString::to_string)).join(" ");
            assert_eq!((found.as_str(), config.database.expose()), (endpoints, database), "{url}");
        }
    }

    #[test]
    #[cfg(any(feature = "tls-aws-lc-rs", feature = "tls-ring"))]
    fn tls_options_select_what_is_verified() {
        for (options, expected) in [
            ("sslmode=disable", "off"),
            ("", "optional"),
            ("sslmode=allow&sslcert=/c&sslkey=/k", "optional"),
            ("sslmode=require", "unverified"),
            ("ssl=true", "unverified"),
            ("sslmode=no-verify&sslrootcert=/ca", "unverified"),
            ("tls_verify=false", "unverified"),
            ("sslrootcert=/ca", "chain"),
            ("sslmode=require&sslrootcert=/ca", "chain"),
            ("sslmode=verify-ca&ca=/ca", "chain"),
            ("sslmode=verify-full", "chain and name"),
            ("sslrootcert=system", "chain and name"),
            ("ca=/ca", "chain and name"),
            ("sslmode=require&tls_verify=true", "chain and name"),
        ] {
            let policy = read(&format!("postgres://db/shop?{options}")).unwrap().tls;
            let found = match policy.settings {
                None => "off",
                Some(_) if !policy.is_required => "optional",
                Some(tls) if !tls.verifies_server() => "unverified",
                Some(_) if policy.checks_name => "chain and name",
                Some(_) => "chain",
            };
            assert_eq!(found, expected, "{options}");
        }
    }

    #[test]
    fn invalid_urls_are_explained_without_their_secrets() {
        for (url, message) in [
            ("postgres:///shop", "missing host"),
            ("postgres://db", "missing database"),
            ("postgres://db/shop?dbname=s3cret", "keep one of them"),
            ("postgres://app:s3cret@db/shop?password=s3cret", "the password is set twice"),
            ("postgres:///shop?host=a:5432", "without ports"),
            ("postgres://a,b,c/shop?port=1,2", "once or for each host"),
            ("postgres://db/shop?sslmode=s3cret", "expected disable, allow"),
            ("postgres://db/shop?sslmode=verify-ca", "requires sslrootcert="),
            ("postgres://db/shop?sslmode=disable&ca=/ca", "contradicts"),
            ("postgres://db/shop?sslmode=verify-full&tls_verify=false", "contradicts"),
            ("postgres://db/shop?sslmode=disable&ssl=true", "contradicts"),
            ("postgres://db/shop?sslmode=verify-ca&ca=/ca&tls_server_name=db", "contradicts"),
            ("postgres://db/shop?sslmode=verify-ca&ca=/ca&tls_verify=false", "contradicts"),
            ("postgres://db/shop?sslcert=/c", "must be set together"),
            ("postgres://db/shop?sslnegotiation=direct", "requires sslmode=require"),
            ("postgres://db/shop?target_session_attrs=standby", "expected any, read-write"),
            ("postgres://db/shop?schema=pg_temp", "invalid schema"),
            ("postgres://db/shop?schema=", "invalid schema"),
            ("postgres://db/shop?schema=app&lock_schema=", "invalid schema"),
            ("postgres://db/shop?shema=s3cret", "unknown option \"shema\""),
        ] {
            let error = read(url).expect_err(url);
            assert_eq!(error.kind(), ErrorKind::InvalidConfig, "{url}");
            assert!(error.to_string().contains(message) && !error.to_string().contains("s3cret"), "{url}: {error}");
        }
    }

    #[test]
    fn messages_show_the_options_that_select_the_locks() {
        let url = "postgres://db/shop?create_schema=false&lock_schema=locks&pg_env=false";
        assert_eq!(url.parse::<LockUrl>().unwrap().to_string(), url);
    }

    #[test]
    fn debug_output_has_no_secret() {
        for url in ["postgres://s3cret@db", "postgres://app@db?password=s3cret&options=-c%20key%3Ds3cret"] {
            assert!(!format!("{:?}", read(url).unwrap()).contains("s3cret"), "{url}");
        }
    }
}
