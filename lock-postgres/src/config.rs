//! The typed configuration.
use std::fmt;
use std::path::PathBuf;
use std::time::Duration;

use lock_core::{Address, Password, Result, Secret, Tls};

use crate::schema::{Part, Schema};
use crate::tls::TlsPolicy;

/// Configuration for a [`PostgresBackend`](crate::PostgresBackend): servers, database, TLS, authentication and schema.
///
/// Each method names the corresponding part of the URL. [`from_url`](Self::from_url) also reads the other options in
/// `docs/backends/postgres.md`, such as a Unix socket.
#[derive(Clone, Debug)]
pub struct PostgresConfig {
    pub(crate) endpoints: Vec<Endpoint>,
    pub(crate) database: Secret,
    pub(crate) user: Option<Secret>,
    pub(crate) password: Option<Password>,
    pub(crate) tls: TlsPolicy,
    pub(crate) schema: Schema,
    /// Whether the schema was chosen specifically for locks, with `lock_schema` or `with_schema`. This is `false` for
    /// the default schema, and for one that comes from another driver's option `schema`.
    pub(crate) is_schema_chosen: bool,
    pub(crate) creates_schema: bool,
    pub(crate) reads_environment: bool,
    pub(crate) listens: bool,
    pub(crate) application_name: String,
    /// libpq's `options`: command-line options for the server process.
    pub(crate) options: Option<Secret>,
    pub(crate) connect_timeout: Option<Duration>,
}

/// Where a server accepts connections.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Endpoint {
    Tcp(Address),
    Unix(PathBuf),
}

impl PostgresConfig {
    /// PostgreSQL's default port.
    pub const DEFAULT_PORT: u16 = 5432;

    /// The default schema.
    pub const DEFAULT_SCHEMA: &str = Schema::DEFAULT;

    /// Creates a configuration for a database. List the primary and every standby that may be promoted; the client uses
    /// the one that accepts writes.
    ///
    /// URL: the hosts and the path, as in `postgres://one,two:5433/shop`.
    pub fn new<A: Into<Address>>(servers: impl IntoIterator<Item = A>, database: impl Into<String>) -> Self {
        Self::at(servers.into_iter().map(|server| Endpoint::Tcp(server.into())).collect(), database.into())
    }

    pub(crate) fn at(endpoints: Vec<Endpoint>, database: String) -> Self {
        Self {
            endpoints,
            // The database name is kept secret because it defaults to the user name, and the user name may be a
            // password that was put in the wrong place.
            database: Secret::new(database),
            user: None,
            password: None,
            tls: TlsPolicy::preferred(),
            schema: Schema::default(),
            is_schema_chosen: false,
            creates_schema: true,
            reads_environment: true,
            listens: true,
            application_name: "fencelock".to_owned(),
            options: None,
            connect_timeout: None,
        }
    }

    /// Sets the role and the password to authenticate with. Both replace any values from the URL or from an earlier
    /// setter. By default, there is no password, and the role has the name of the operating system's user. An empty
    /// `user` selects that default role.
    ///
    /// URL: `user:password@`, or `user@` with the option `password_file`.
    #[must_use]
    pub fn with_login(mut self, user: impl Into<String>, password: Password) -> Self {
        let user = user.into();
        self.user = if user.is_empty() { None } else { Some(Secret::new(user)) };
        self.with_password(password)
    }

    /// Sets the role to authenticate as. The default is the name of the operating system's user.
    /// [`with_login`](Self::with_login) also sets the password.
    ///
    /// URL: `user@`, or the option `user`.
    #[must_use]
    pub fn with_user(mut self, user: impl Into<String>) -> Self {
        self.user = Some(Secret::new(user));
        self
    }

    /// Sets the password. By default there is none. [`with_login`](Self::with_login) also sets the role.
    ///
    /// URL: `user:password@`, or the option `password` or `password_file`.
    #[must_use]
    pub fn with_password(mut self, password: Password) -> Self {
        self.password = Some(password);
        self
    }

    /// Requires TLS with these settings. By default, as in libpq, the client uses TLS if the server offers it, and
    /// otherwise plain text, unless `PGSSLMODE` demands more. A Unix socket never uses TLS.
    ///
    /// This replaces the URL's mode, client certificate and `sslnegotiation`, and keeps `channel_binding=require`. If
    /// `tls` verifies the server but has no CA file or no server name, those of the URL or of an earlier call apply.
    /// Without any, the client trusts `PGSSLROOTCERT`, or else `~/.postgresql/root.crt`, or else the system's
    /// authorities.
    ///
    /// URL: `sslmode=verify-full`, with the options `sslrootcert`, `sslcert` and `sslkey`.
    #[must_use]
    pub fn with_tls(mut self, tls: Tls) -> Self {
        self.tls = self.tls.with_settings(tls);
        self
    }

    /// Sets the schema of the lock tables. Its name is case-sensitive. The default,
    /// [`DEFAULT_SCHEMA`](Self::DEFAULT_SCHEMA), keeps them separate from the application's tables.
    ///
    /// URL: the option `lock_schema`.
    ///
    /// # Errors
    ///
    /// Returns [`InvalidConfig`](lock_core::ErrorKind::InvalidConfig) if the name is empty, is longer than 63 bytes,
    /// contains a control character or starts with `pg_`.
    pub fn with_schema(mut self, name: &str) -> Result<Self> {
        self.schema = Schema::new(name)?;
        self.is_schema_chosen = true;
        Ok(self)
    }

    /// Forbids the client to create or upgrade the schema. While the schema is missing, as during a restore, an acquire
    /// fails with [`Denied`](lock_core::ErrorKind::Denied).
    ///
    /// URL: the option `create_schema=false`.
    #[must_use]
    pub fn without_schema_creation(mut self) -> Self {
        self.creates_schema = false;
        self
    }

    /// Ignores libpq's environment variables and `~/.postgresql/root.crt`. By default, the client obeys that file, and
    /// the variables that demand more security, such as `PGSSLMODE`.
    ///
    /// URL: the option `pg_env=false`.
    #[must_use]
    pub fn without_environment(mut self) -> Self {
        self.reads_environment = false;
        self
    }

    /// Makes waiters poll instead of using `LISTEN`. Polling needs one connection fewer. By default, waiters poll only
    /// if notifications do not arrive.
    ///
    /// URL: the option `notify=false`.
    #[must_use]
    pub fn without_notifications(mut self) -> Self {
        self.listens = false;
        self
    }

    /// Returns the SQL that creates the schema, for an administrator or a migration tool. The SQL also grants the
    /// necessary permissions to `role`, or to the configured user if `role` is `None`.
    pub fn schema_sql(&self, role: Option<&str>) -> String {
        let mut sql = self.schema.create_schema() + &self.schema.create_objects(Part::Everything);
        let configured_user = self.user.as_ref().map(Secret::expose);
        if let Some(role) = role.or(configured_user) {
            sql += &self.schema.grants(role);
        }
        sql
    }

    pub(crate) fn has_tcp(&self) -> bool {
        self.endpoints.iter().any(|endpoint| matches!(endpoint, Endpoint::Tcp(_)))
    }

    pub(crate) fn has_unix_socket(&self) -> bool {
        self.endpoints.iter().any(|endpoint| matches!(endpoint, Endpoint::Unix(_)))
    }
}

impl fmt::Display for Endpoint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Tcp(address) => address.fmt(f),
            Self::Unix(path) => path.display().fmt(f),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tls::Security;

    fn parse(url: &str) -> PostgresConfig {
        PostgresConfig::from_url(&url.parse().unwrap()).unwrap()
    }

    #[test]
    fn with_login_replaces_the_credentials_and_debug_hides_the_password() {
        let password = Password::Given(Secret::new("s3cret"));
        let config = parse("postgres://old:outdated@db").with_login("app", password);
        assert_eq!(config.user.as_ref().map(Secret::expose), Some("app"));
        assert!(matches!(&config.password, Some(Password::Given(password)) if password.expose() == "s3cret"));
        assert!(!format!("{config:?}").contains("s3cret"));
        // The URL names no database, so the database has the name of the URL's user. Changing the credentials must not
        // move the locks to another database.
        assert_eq!(config.database.expose(), "old");
    }

    #[test]
    fn with_tls_replaces_the_mode_of_the_url() {
        let config = parse("postgres://db/shop?sslmode=disable").with_tls(Tls::new());
        assert_eq!(config.tls.security(), Security::VerifiedName);
        let config = config.with_tls(Tls::new().without_verification());
        assert_eq!(config.tls.security(), Security::Encrypted);
    }

    #[test]
    fn an_empty_user_selects_the_default_role() {
        let config = PostgresConfig::from_url(&"postgres://old@db/shop".parse().unwrap()).unwrap();
        assert!(config.with_login("", Password::Given(Secret::new("hunter2"))).user.is_none());
    }
}
