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

/// The common options of StackExchange.Redis. A connection string with any of them is assumed to be for that library.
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

/// If `text` is a recognized kind of connection string, appends the equivalent lock URL to `error`, the error that
/// rejected `text`. Otherwise returns `error` unchanged.
pub(crate) fn with_equivalent(error: Error, text: &str) -> Error {
    // The Sentinel URLs of Lettuce and Celery do not parse, and Celery's has no service name. So suggest a template
    // rather than a translated URL.
    if ["redis-sentinel://", "rediss-sentinel://", "sentinel://"].iter().any(|form| text.trim().starts_with(form)) {
        let scheme = if text.trim().starts_with("rediss") { "rediss" } else { "redis" };
        let url = format!("{scheme}+sentinel://[:PASSWORD@]HOST:PORT,HOST:PORT/SERVICE[/DATABASE]");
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

/// Recognizes PDO connection strings, and those JDBC, SQLAlchemy and Go connection strings that the URL parser cannot
/// translate.
fn is_mysql_variant(text: &str) -> bool {
    let forms = ["jdbc:mysql:", "jdbc:mariadb:", "mysql+", "mariadb+", "mysql:host=", "mysql:db"];
    forms.iter().any(|form| text.starts_with(form)) || text.contains("@tcp(") || text.contains("@unix(")
}

/// A list of endpoints, as etcdctl and Kafka accept it, optionally followed by the options of StackExchange.Redis.
#[derive(Default)]
struct ConnectionString {
    scheme: Option<String>,
    /// The placeholder for the credentials: `PASSWORD`, `USER_AND_PASSWORD`, or empty if there are none.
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
        // A separator before an '@' might be inside a password, and the pieces of a password must not be shown as
        // hosts. So if any endpoint has credentials, every endpoint must be a full URL with credentials.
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
        let first_host = parsed.hosts.first()?;
        let can_suggest_url = match parsed.scheme.as_deref() {
            // An HTTP path such as `/v3` is not a namespace, so it has no equivalent in a lock URL.
            Some("http" | "https") => parsed.path.is_empty(),
            // A single URL is already in the right form, so only a list of items needs a suggestion.
            Some(scheme) => {
                Description::find(scheme)?.port.is_some() && items.len() > 1 && text.parse::<LockUrl>().is_err()
            }
            // A word without a port or path could be a password, so it must not be shown as a host.
            None => first_host.port().is_some() || (parsed.hosts.len() > 1 && !parsed.path.is_empty()),
        };
        if can_suggest_url { Some(parsed) } else { None }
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
        // As in that library, the last value of a repeated option applies.
        let value_of = |wanted: &str| {
            let mut pairs = options.iter().filter_map(|option| option.split_once('='));
            pairs.rfind(|(name, _)| name.trim().eq_ignore_ascii_case(wanted)).map(|(_, value)| value.trim())
        };
        let is_recognized =
            self.scheme.as_deref().is_none_or(is_redis) && REDIS_OPTIONS.iter().any(|name| value_of(name).is_some());
        if !is_recognized {
            return None;
        }
        if value_of("ssl").is_some_and(|ssl| ssl.eq_ignore_ascii_case("true")) {
            self.scheme = Some("rediss".to_owned());
            // This is the default port of StackExchange.Redis when TLS is on.
            self.default_port = Some(6380);
        }
        self.scheme.get_or_insert_with(|| "redis".to_owned());
        if value_of("password").is_some() {
            self.userinfo = if value_of("user").is_some() { USER_AND_PASSWORD } else { PASSWORD };
        }
        if let Some(database) = value_of("defaultDatabase") {
            self.path = format!("/{}", database.parse::<u32>().ok()?);
        }
        // With a service name, the hosts are sentinels.
        if let Some(service) = value_of("serviceName") {
            if service.is_empty() || !service.chars().all(|c| c.is_alphanumeric() || "-._".contains(c)) {
                return None;
            }
            self.scheme.as_mut()?.push_str("+sentinel");
            self.default_port = None;
            // By default, StackExchange.Redis sends the same credentials to the sentinels.
            let sentinel_query = match self.userinfo {
                PASSWORD => "?sentinel_password=PASSWORD",
                USER_AND_PASSWORD => "?sentinel_username=USER&sentinel_password=PASSWORD",
                _ => "",
            };
            self.path = format!("/{service}{}{sentinel_query}", self.path);
        }
        Some(())
    }

    /// Returns the equivalent URL. If the connection string does not identify the kind of service, returns one URL for
    /// each candidate, joined by "or".
    fn urls(&self) -> Option<String> {
        let has_database = self.path.trim_start_matches('/').parse::<u32>().is_ok();
        let port = self.hosts.first()?.port();
        let by_port = descriptions().into_iter().find(|scheme| port.is_some() && scheme.port == port);
        // Identify the service by the scheme if there is one, otherwise by a well-known port, and otherwise by the form
        // of the path.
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

    /// Returns the URL with `scheme`. A plain Redis scheme names one server, so that URL keeps only the first host, and
    /// is followed by a note that explains why.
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
