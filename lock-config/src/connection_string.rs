//! Suggests the lock URL for a connection string of another tool.
//!
//! A suggestion is built from parsed hosts, paths and numbers. Credentials appear only as placeholders.
use lock_core::internal::URL_LIMIT;
use lock_core::{Error, Host, LockUrl};

use crate::builtin::{Description, descriptions};

/// The longest connection string that is analyzed, in bytes.
const LIMIT: usize = 4096;

const PASSWORD: &str = ":PASSWORD@";
const USER_AND_PASSWORD: &str = "USER:PASSWORD@";

/// The common options of StackExchange.Redis, by which its strings are recognized.
const REDIS_OPTIONS: [&str; 8] = [
    "abortConnect",
    "allowAdmin",
    "connectTimeout",
    "defaultDatabase",
    "password",
    "serviceName",
    "ssl",
    "syncTimeout",
];

/// Appends the equivalent of `text` to the error that refuses it, if `text` has a known form.
pub(crate) fn with_equivalent(error: Error, text: &str) -> Error {
    // The forms of Lettuce and Celery do not parse, and the latter has no service name.
    if ["redis-sentinel://", "rediss-sentinel://", "sentinel://"].iter().any(|form| text.trim().starts_with(form)) {
        let url = "redis+sentinel://[:PASSWORD@]HOST:PORT,HOST:PORT/SERVICE[/DATABASE]";
        return Error::new(error.kind(), format!("{error}; for Redis Sentinel, write {url}"));
    }
    if is_postgres_variant(text.trim()) {
        let url = "postgres://[USER:PASSWORD@]HOST/DATABASE, or postgres:///DATABASE?host=/DIRECTORY for a Unix socket";
        return Error::new(error.kind(), format!("{error}; for PostgreSQL, write {url}"));
    }
    if is_mysql_variant(&text.trim().to_ascii_lowercase()) {
        let url = "mysql://USER[:PASSWORD]@HOST/DATABASE, or mysql://USER@/DATABASE?socket=/PATH for a Unix socket";
        return Error::new(error.kind(), format!("{error}; for MySQL or MariaDB, write {url}"));
    }
    if let Some(parsed) = ConnectionString::parse(text.trim())
        && let Some(urls) = parsed.urls()
        && urls.len() <= URL_LIMIT
    {
        return Error::new(error.kind(), format!("{error}; the equivalent URL is {urls}"));
    }
    error
}

/// Recognizes the URLs of JDBC and SQLAlchemy, a percent-encoded socket directory, and libpq's `name=value` form.
fn is_postgres_variant(text: &str) -> bool {
    let starts_with = |forms: &[&str]| forms.iter().any(|form| text.starts_with(form));
    let has_encoded_socket = ["//%2F", "@%2F"].iter().any(|form| text.to_ascii_uppercase().contains(form));
    starts_with(&["jdbc:postgresql:", "postgresql+", "postgres+"])
        || (starts_with(&["postgres:", "postgresql:"]) && has_encoded_socket)
        || text.split(' ').any(|word| word.starts_with("dbname="))
}

/// Recognizes the connection string of PDO, and the forms of JDBC, SQLAlchemy and Go that cannot be translated.
fn is_mysql_variant(text: &str) -> bool {
    let forms = ["jdbc:mysql:", "jdbc:mariadb:", "mysql+", "mariadb+", "mysql:host=", "mysql:db"];
    forms.iter().any(|form| text.starts_with(form)) || text.contains("@tcp(") || text.contains("@unix(")
}

/// A list of endpoints, as etcdctl and Kafka accept it, optionally followed by the options of StackExchange.Redis.
#[derive(Default)]
struct ConnectionString {
    scheme: Option<String>,
    userinfo: &'static str,
    hosts: Vec<Host>,
    default_port: Option<u16>,
    path: String,
}

impl ConnectionString {
    fn parse(text: &str) -> Option<Self> {
        if text.len() > LIMIT {
            return None;
        }
        let items: Vec<&str> = text.split([',', ';']).map(str::trim).filter(|item| !item.is_empty()).collect();
        let first_option = items.iter().position(|item| item.contains('=')).unwrap_or(items.len());
        let (endpoints, options) = items.split_at(first_option);
        // A separator before an '@' may be inside a password, whose pieces must not be mistaken for hosts.
        let has_userinfo = endpoints.iter().any(|endpoint| endpoint.contains('@'));
        if has_userinfo && !endpoints.iter().all(|endpoint| endpoint.contains('@') && endpoint.contains("://")) {
            return None;
        }
        let mut parsed = Self::default();
        for endpoint in endpoints {
            parsed.add_endpoint(endpoint)?;
        }
        if !options.is_empty() {
            parsed.add_redis_options(options)?;
        }
        // A single URL is already in the right form, and a word without a port or path could be a password.
        let first = parsed.hosts.first()?;
        let is_foreign = match parsed.scheme.as_deref() {
            // An HTTP path such as `/v3` is not a namespace.
            Some("http" | "https") => parsed.path.is_empty(),
            Some(scheme) => {
                Description::find(scheme)?.port.is_some() && items.len() > 1 && text.parse::<LockUrl>().is_err()
            }
            None => first.port().is_some() || (parsed.hosts.len() > 1 && !parsed.path.is_empty()),
        };
        if is_foreign { Some(parsed) } else { None }
    }

    /// Adds `[scheme://]host[:port][/path]`. Returns `None` if its scheme or path contradicts an earlier one.
    fn add_endpoint(&mut self, text: &str) -> Option<()> {
        let has_scheme = text.contains("://");
        let with_scheme = if has_scheme { text.to_owned() } else { format!("any://{text}") };
        let url: LockUrl = with_scheme.parse().ok()?;
        if has_scheme {
            let first_scheme = self.scheme.get_or_insert_with(|| url.scheme().to_owned());
            if first_scheme != url.scheme() {
                return None;
            }
        }
        let path = url.path().trim_end_matches('/');
        let is_plain = path.chars().all(|c| c.is_alphanumeric() || "/-._".contains(c));
        let contradicts_earlier_path = !self.path.is_empty() && self.path != path;
        if !is_plain || contradicts_earlier_path {
            return None;
        }
        path.clone_into(&mut self.path);
        if text.contains('@') {
            self.userinfo = if url.user().is_some() { USER_AND_PASSWORD } else { PASSWORD };
        }
        self.hosts.push(url.hosts().first()?.clone());
        Some(())
    }

    /// Adds the options of StackExchange.Redis. Returns `None` if they are not recognized or cannot be translated.
    fn add_redis_options(&mut self, options: &[&str]) -> Option<()> {
        let value = |wanted: &str| {
            let mut pairs = options.iter().filter_map(|option| option.split_once('='));
            pairs.find(|(name, _)| name.trim().eq_ignore_ascii_case(wanted)).map(|(_, value)| value.trim())
        };
        let is_recognized =
            self.scheme.as_deref().is_none_or(is_redis) && REDIS_OPTIONS.iter().any(|name| value(name).is_some());
        if !is_recognized {
            return None;
        }
        if value("ssl").is_some_and(|ssl| ssl.eq_ignore_ascii_case("true")) {
            self.scheme = Some("rediss".to_owned());
            // The default of StackExchange.Redis with TLS.
            self.default_port = Some(6380);
        }
        self.scheme.get_or_insert_with(|| "redis".to_owned());
        if value("password").is_some() {
            self.userinfo = if value("user").is_some() { USER_AND_PASSWORD } else { PASSWORD };
        }
        if let Some(database) = value("defaultDatabase") {
            self.path = format!("/{}", database.parse::<u32>().ok()?);
        }
        // With a service name, the hosts are sentinels.
        if let Some(service) = value("serviceName") {
            if service.is_empty() || !service.chars().all(|c| c.is_alphanumeric() || "-._".contains(c)) {
                return None;
            }
            self.scheme.as_mut()?.push_str("+sentinel");
            self.default_port = None;
            // By default, StackExchange.Redis sends the same credentials to the sentinels.
            let options = match self.userinfo {
                PASSWORD => "?sentinel_password=PASSWORD",
                USER_AND_PASSWORD => "?sentinel_username=USER&sentinel_password=PASSWORD",
                _ => "",
            };
            self.path = format!("/{service}{}{options}", self.path);
        }
        Some(())
    }

    /// Returns the equivalent URL, or the alternatives if the string does not identify its service.
    fn urls(&self) -> Option<String> {
        let has_database = self.path.trim_start_matches('/').parse::<u32>().is_ok();
        let port = self.hosts.first()?.port();
        let by_port = descriptions().into_iter().find(|scheme| port.is_some() && scheme.port == port);
        // The scheme decides, then a default port, and then the form of the path.
        let schemes: &[&str] = match (self.scheme.as_deref(), by_port) {
            (Some("http"), _) => &["etcd"],
            (Some("https"), _) => &["etcds"],
            (Some(scheme), _) => &[scheme],
            (None, Some(scheme)) => &[scheme.name],
            (None, _) if has_database => &["redis"],
            (None, _) if !self.path.is_empty() => &["zookeeper"],
            (None, _) => &["redis", "etcd", "zookeeper"],
        };
        Some(schemes.iter().map(|scheme| self.url(scheme)).collect::<Vec<_>>().join(" or "))
    }

    /// Returns the URL with `scheme`. For a single Redis server it has only the first host, and a note explains that.
    fn url(&self, scheme: &str) -> String {
        let mut hosts = Vec::from_iter(self.hosts.iter().map(|host| self.address(host)));
        let mut note = "";
        if is_redis(scheme) && hosts.len() > 1 {
            hosts.truncate(1);
            note = " (name only the primary; a cluster uses redis+cluster://, independent servers redlock://)";
        }
        format!("{scheme}://{}{}{}{note}", self.userinfo, hosts.join(","), self.path)
    }

    fn address(&self, host: &Host) -> String {
        match (host.port(), self.default_port) {
            (None, Some(port)) => format!("{host}:{port}"),
            _ => host.to_string(),
        }
    }
}

fn is_redis(scheme: &str) -> bool {
    matches!(scheme, "redis" | "rediss" | "valkey" | "valkeys")
}
