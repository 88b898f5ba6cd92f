//! Reads a connection URL with libpq's options.
mod hosts;
mod option_values;
mod tls_options;

use std::time::Duration;

use lock_core::{LockUrl, Password, Result, Secret, Settings};

use self::option_values::{choice, either};
use crate::PostgresConfig;

/// The longest connect timeout. A deadline further ahead could overflow.
const MAX_CONNECT_TIMEOUT: Duration = Duration::from_secs(u32::MAX as u64);

/// Options of libpq and of other drivers that are accepted and ignored, because they concern only an application's own
/// connections.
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
    /// as an application's `DATABASE_URL`. See `docs/backends/postgres.md` for the options.
    ///
    /// # Errors
    ///
    /// Returns [`InvalidConfig`](lock_core::ErrorKind::InvalidConfig) if the URL lacks a host or a database, or has an
    /// unknown option or an invalid value.
    pub fn from_url(url: &LockUrl) -> Result<Self> {
        let mut settings = url.settings();
        let config = Self::from_settings(&mut settings)?;
        // Reading an option keeps `finish` from rejecting it as unknown.
        for option in IGNORED {
            settings.unlisted(option);
        }
        settings.refuse_lock_delay(
            "PostgreSQL keeps its locks across a restart; for a failover, use a synchronous standby",
        )?;
        settings.finish()?;
        Ok(config)
    }

    fn from_settings(settings: &mut Settings<'_>) -> Result<Self> {
        let url_user = settings.user();
        let user = either(settings, "the user", url_user, "user")?;
        let path = settings.path().strip_prefix('/').filter(|path| !path.is_empty());
        let database = either(settings, "the database", path, "dbname")?.or(user);
        let endpoints = hosts::read(settings)?;
        let database = database.ok_or_else(|| settings.invalid("missing database; expected //host/database"))?;

        let mut config = Self::at(endpoints, database.to_owned());
        config.user = user.map(Secret::new);
        config.password = settings.password_or_file()?;
        if let Some(password) = settings.text("password") {
            if config.password.is_some() {
                return Err(settings.invalid("the password is set twice; keep one of them"));
            }
            config.password = Some(Password::Given(Secret::new(password)));
        }
        config.tls = tls_options::read(settings)?;

        let lock_schema = settings.text("lock_schema");
        if let Some(schema) = lock_schema.or(settings.text("schema")) {
            config = config.with_schema(schema).map_err(|error| settings.invalid(error))?;
        }
        config.is_schema_chosen = lock_schema.is_some();
        config.creates_schema = settings.flag("create_schema")?.unwrap_or(true);

        config.reads_environment = settings.flag("pg_env")?.unwrap_or(true);
        let is_pooled = settings.flag("pgbouncer")?.unwrap_or(false);
        config.listens = settings.flag("notify")?.unwrap_or(!is_pooled);
        if let Some(name) = settings.text("application_name").or(settings.text("fallback_application_name")) {
            config.application_name = name.to_owned();
        }
        config.options = settings.text("options").map(Secret::new);
        if let Some(timeout) = settings.duration("connect_timeout")?
            && !timeout.is_zero()
        {
            config.connect_timeout = Some(timeout.min(MAX_CONNECT_TIMEOUT));
        }

        // These two options are only validated. For `target_session_attrs`, the accepted values are those that allow a
        // connection to the primary, which locks need.
        choice(settings, "target_session_attrs", &["any", "read-write", "primary", "prefer-standby"])?;
        choice(settings, "gssencmode", &["disable", "prefer"])?;
        Ok(config)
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
