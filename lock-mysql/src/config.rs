use std::path::PathBuf;
use std::time::Duration;

use lock_core::{Address, Error, ErrorKind, LockUrl, Password, Result, Secret, Settings, Tls};
use lock_net::{check_tls, merge_tls};

use crate::tls_options::{self, aliased_flag};
use crate::tls_policy::TlsPolicy;
use crate::{ignored_options, sql};

const DEFAULT_PORT: u16 = 3306;

/// The host of an account that may connect from anywhere.
const ANY_HOST: &str = "%";

/// The names of `allow_cleartext` in Go, Ruby, the `mysql` client and Node.js.
const CLEARTEXT_ALIASES: [&str; 4] =
    ["allowCleartextPasswords", "enable_cleartext_plugin", "enable-cleartext-plugin", "enableCleartextPlugin"];

/// The servers and the database of a [`MySqlBackend`](crate::MySqlBackend), and its options.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct MySqlConfig {
    /// Empty if there is a socket.
    pub(crate) hosts: Vec<Address>,
    pub(crate) socket: Option<PathBuf>,
    pub(crate) database: String,
    pub(crate) user: Option<Secret>,
    pub(crate) password: Option<Password>,
    pub(crate) tls: TlsPolicy,
    /// Whether `tls` is from [`with_tls`](Self::with_tls). If so, a Unix socket is an error. The URL's TLS options, in
    /// contrast, are ignored for a socket.
    is_tls_from_setter: bool,
    /// Whether the client may send the password in cleartext over TCP without TLS, if the server requests that.
    pub(crate) allows_cleartext: bool,
    pub(crate) creates_table: bool,
    pub(crate) checks_replication: bool,
    pub(crate) clock_skew: Duration,
}

impl MySqlConfig {
    /// Parses `mysql://user[:password]@host[:port][,host...]/database[?options]`, such as an application's
    /// `DATABASE_URL`. It reads no file and no environment variable.
    ///
    /// # Errors
    ///
    /// [`InvalidConfig`](ErrorKind::InvalidConfig) if the URL lacks a host or a database, or has an unknown
    /// option or an invalid value.
    pub fn from_url(url: &LockUrl) -> Result<Self> {
        let mut settings = url.settings();
        let socket = settings.aliased(&["socket", "socketPath", "unix_socket", "localSocket"])?;
        // Prisma allows parentheses around the path.
        let socket = socket.map(|path| PathBuf::from(path.trim_matches(['(', ')'])));
        let hosts = match (settings.hosts(), &socket) {
            // Some drivers require a placeholder for the host beside a socket.
            ([] | [_], Some(_)) => Vec::new(),
            ([_, ..], None) => settings.servers(DEFAULT_PORT)?,
            _ => return Err(settings.invalid("expected either //USER@HOST/DATABASE or //USER@/DATABASE?socket=/PATH")),
        };

        let database = settings.path().trim_matches('/');
        let user = settings.user();
        let user_option = settings.text("user");
        let password_option = settings.text("password").map(|password| Password::Given(Secret::new(password)));
        let password = settings.password_or_file()?;
        if database.is_empty() {
            return Err(settings.invalid("missing database; expected //HOST/DATABASE"));
        }
        let config = Self {
            hosts,
            socket,
            database: database.into(),
            user: at_most_one(&settings, "user", user, user_option)?.map(Secret::new),
            password: at_most_one(&settings, "password", password, password_option)?,
            tls: tls_options::policy(url, &mut settings)?,
            is_tls_from_setter: false,
            allows_cleartext: aliased_flag(&mut settings, "allow_cleartext", &CLEARTEXT_ALIASES)?.unwrap_or(false),
            creates_table: settings.flag("create_schema")?.unwrap_or(true),
            checks_replication: settings.flag("check_replication")?.unwrap_or(true),
            clock_skew: lock_record::clock_skew(&mut settings, Duration::ZERO)?,
        };

        ignored_options::accept(&mut settings);
        settings.name_location("a separate database");
        settings.refuse_lock_delay("remove it: MySQL keeps its locks across a restart")?;
        settings.finish()?;
        Ok(config)
    }

    /// Requires TLS. An earlier CA file and server name still apply, unless `tls` has its own or turns verification
    /// off. The other TLS settings are replaced. The mode is `VERIFY_IDENTITY`, or `REQUIRED` after
    /// [`Tls::without_verification`]. Only a URL can select `VERIFY_CA`.
    ///
    /// The client uses no TLS on a Unix socket. If the URL names a socket, each call of the backend fails with
    /// [`InvalidConfig`](ErrorKind::InvalidConfig).
    ///
    /// URL: the options `ssl-mode`, `ca`, `cert`, `key`, `tls_server_name` and `tls_verify`.
    #[must_use]
    pub fn with_tls(mut self, tls: Tls) -> Self {
        self.tls = TlsPolicy::required(merge_tls(Some(&self.tls.settings), tls));
        self.is_tls_from_setter = true;
        self
    }

    /// Authenticates as `user`, and replaces the URL's credentials. A [provider](Password::Provider) may return another
    /// user, in which case `user` can be empty.
    ///
    /// URL: `user:password@`, or `user@` with the option `password_file`.
    #[must_use]
    pub fn with_login(mut self, user: impl Into<String>, password: Password) -> Self {
        let user = user.into();
        // With an empty name, `schema_sql` would grant the permissions to the anonymous account.
        self.user = if user.is_empty() { None } else { Some(Secret::new(user)) };
        self.password = Some(password);
        self
    }

    /// Fails if the settings from [`with_tls`](Self::with_tls) cannot be applied.
    pub(crate) fn check_tls_setter(&self) -> Result<()> {
        if !self.is_tls_from_setter {
            return Ok(());
        }
        if self.socket.is_some() {
            let message = "with_tls cannot be combined with a Unix socket; replace socket= in the URL with a host";
            return Err(Error::new(ErrorKind::InvalidConfig, message));
        }
        check_tls(&self.tls.settings)
    }

    /// Returns the SQL that creates the lock table, for an administrator or a migration tool. The SQL also grants the
    /// necessary permissions to `account`, which is `USER` or `USER@HOST`. If `account` is `None`, it grants them to
    /// the configured user.
    pub fn schema_sql(&self, account: Option<&str>) -> String {
        let table = format!("{}.{}", sql::identifier(&self.database), sql::TABLE);
        let mut statements = format!("{};\n", sql::create(&table));
        if let Some(account) = account {
            let (user, host) = account.rsplit_once('@').unwrap_or((account, ANY_HOST));
            statements += &sql::grant(&table, user, host);
        } else if let Some(user) = &self.user {
            statements += &sql::grant(&table, user.expose(), ANY_HOST);
        }
        statements
    }
}

/// Returns the value of a setting that a URL can have in either of two places. Fails if it is in both.
fn at_most_one<T>(settings: &Settings<'_>, what: &str, first: Option<T>, second: Option<T>) -> Result<Option<T>> {
    if first.is_some() && second.is_some() {
        return Err(settings.invalid(format!("the {what} is set twice; keep one of them")));
    }
    Ok(first.or(second))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tls_policy::Mode;

    fn parse(url: &str) -> MySqlConfig {
        MySqlConfig::from_url(&url.parse().unwrap()).unwrap()
    }

    #[test]
    fn with_tls_replaces_the_mode_and_the_files() {
        let verified = parse("mysql://db/shop?ssl-mode=DISABLED").with_tls(Tls::new().with_ca("/ca"));
        assert_eq!(verified.tls.mode, Mode::VerifyIdentity);
        assert!(verified.tls.settings.verifies_server());

        let unverified = verified.with_tls(Tls::new().without_verification());
        assert_eq!(unverified.tls.mode, Mode::Required);
        assert_eq!(unverified.tls.settings.ca(), None);
    }

    #[test]
    fn with_login_replaces_the_credentials_and_hides_them() {
        let password = Password::Given(Secret::new("s3cret"));
        let config = parse("mysql://old:old@db/shop").with_login("app", password.clone());
        assert_eq!(config.password.as_ref().unwrap().read().unwrap().expose(), "s3cret");
        assert!(config.schema_sql(None).contains("TO `app`@`%`"));
        assert!(!format!("{config:?}").contains("s3cret"));

        assert!(!config.with_login("", password).schema_sql(None).contains("GRANT"));
    }
}
