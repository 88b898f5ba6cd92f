//! Adding an option or a setter never lowers what is verified, unless it is an explicit opt-out.
//!
//! The spellings are not listed here. Each string literal in a parser's source is tried as an option's name and as its
//! value, so a new spelling is covered immediately. Only [`opt_out`] can exempt it.
use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Debug;

use lock_core::{LockUrl, Result, Tls};
use lock_etcd::EtcdConfig;
use lock_kubernetes::KubernetesConfig;
use lock_mysql::MySqlConfig;
use lock_redis::{RedisConfig, SentinelConfig};
use lock_redlock::RedlockConfig;
use lock_s3::S3Config;
use lock_zookeeper::ZooKeeperConfig;

const COMMON: [&str; 2] =
    [include_str!("../../../lock-core/src/url/access.rs"), include_str!("../../../lock-net/src/tls/settings.rs")];
const ETCD: &str = include_str!("../../../lock-etcd/src/config.rs");
const KUBERNETES: &str = include_str!("../../../lock-kubernetes/src/config.rs");
const MYSQL: &str = include_str!("../../../lock-mysql/src/tls_options.rs");
const REDIS: &str = include_str!("../../../lock-redis/src/config/url.rs");
const REDLOCK: &str = include_str!("../../../lock-redlock/src/config.rs");
const S3: &str = include_str!("../../../lock-s3/src/config.rs");
const ZOOKEEPER: &str = include_str!("../../../lock-zookeeper/src/config.rs");

/// The options that another option may need in order to be valid.
const COMPANIONS: [&str; 4] = ["", "&key=key.test", "&cert=cert.test", "&ssl-ca=ssl-ca.test"];

pub(crate) async fn no_pair_lowers_verification_on_mysql() {
    check("mysql://db/shop?", &[MYSQL], MySqlConfig::from_url, MySqlConfig::with_tls);
}

pub(crate) async fn no_pair_lowers_verification_in_jdbc_urls() {
    for url in ["jdbc:mysql://db/shop?", "jdbc:mariadb://db/shop?"] {
        check(url, &[MYSQL], MySqlConfig::from_url, MySqlConfig::with_tls);
    }
}

pub(crate) async fn no_pair_lowers_verification_on_redis() {
    for url in ["rediss://a?", "rediss+sentinel://a/main?", "rediss+cluster://a?"] {
        check(url, &[REDIS], RedisConfig::from_url, RedisConfig::with_tls);
    }
    check("redlocks://a,b,c?", &[REDIS, REDLOCK], RedlockConfig::from_url, RedlockConfig::with_tls);

    for tls in setter_arguments() {
        let sentinels = SentinelConfig::new([("a", 1)], "main").with_tls(tls.clone());
        check_setter(&sentinels, SentinelConfig::with_tls);
        check_setter(&RedisConfig::via_sentinel(sentinels), RedisConfig::with_tls);
        check_setter(&RedisConfig::over_tls("a", 1, tls.clone()), RedisConfig::with_tls);
        check_setter(&RedisConfig::in_cluster_over_tls([("a", 1)], tls), RedisConfig::with_tls);
    }
}

pub(crate) async fn no_pair_lowers_verification_on_the_other_backends() {
    check("etcds://a?", &[ETCD], EtcdConfig::from_url, EtcdConfig::with_tls);
    check("zookeepers://a?", &[ZOOKEEPER], ZooKeeperConfig::from_url, ZooKeeperConfig::with_tls);
    check("s3://shop/ci?", &[S3], S3Config::from_url, S3Config::with_tls);
    for url in ["kubernetes://:token@shop?", "kubernetes://shop?server=https://a&"] {
        check(url, &[KUBERNETES], KubernetesConfig::from_url, KubernetesConfig::with_tls);
    }
}

pub(crate) async fn the_tls_scheme_of_another_client_is_not_read_as_plaintext() {
    for scheme in ["https", "rediss", "etcds", "redis+tls"] {
        let one: LockUrl = format!("{scheme}://a").parse().unwrap();
        let three: LockUrl = format!("{scheme}://a,b,c").parse().unwrap();
        let policies = [
            Policy::of(&EtcdConfig::from_url(&three).unwrap()),
            Policy::of(&RedisConfig::from_url(&one).unwrap()),
            Policy::of(&RedlockConfig::from_url(&three).unwrap()),
            Policy::of(&ZooKeeperConfig::from_url(&three).unwrap()),
        ];
        assert_eq!(policies.map(|policy| policy.level), [Level::Name; 4], "{scheme}");
    }
}

/// If `added` is an opt-out, returns the level to which it may lower that of the `earlier` options.
fn opt_out(url: &str, earlier: &str, added: &str) -> Option<Level> {
    let (name, value) = added.split('&').next()?.split_once('=')?;
    match (name, value.replace(['-', '_'], "").as_str()) {
        ("tls_verify" | "ssl_verify_cert" | "verify_ca" | "verifyServerCertificate", "false" | "0")
        | ("trustServerCertificate", "true" | "1")
        | ("ssl_cert_reqs", "none")
        | (_, "trust" | "skipverify" | "acceptinvalidcerts" | "{rejectunauthorized:false}") => Some(Level::Encrypted),
        ("sslverify", "false" | "0") if earlier.contains("ca=") => Some(Level::Chain),
        ("sslverify", "false" | "0") => Some(Level::Encrypted),
        ("ssl_check_hostname" | "ssl_verify_identity" | "verify_identity", "false" | "0") | (_, "verifyca") => {
            Some(Level::Chain)
        }
        ("ssl_disabled", "true" | "1") => Some(Level::Plaintext),
        ("ssl_disabled" | "requireSSL" | "require_ssl" | "trustServerCertificate", _) => None,
        (_, "disabled" | "disable" | "false" | "0") => Some(Level::Plaintext),
        // In Connector/J, this option replaces the older ones.
        ("sslMode", "required" | "require") if !url.starts_with("jdbc:mariadb:") => Some(Level::Encrypted),
        ("sslMode", "preferred" | "prefer") if !url.starts_with("jdbc:mariadb:") => Some(Level::Optional),
        // As in the `mysql` client, a client certificate does not override a mode.
        (_, "preferred" | "prefer") if earlier.contains("key=") => Some(Level::Optional),
        // Beside a key, `sslcert` is the client's certificate instead of the server's. If it is still the server's, it
        // does not match the key, and connecting fails.
        _ if earlier.starts_with("sslcert=") && name.ends_with("key") => Some(Level::Encrypted),
        _ => None,
    }
}

/// Checks each pair of options, each option followed by the setter, and each pair of calls of the setter.
fn check<C: Clone + Debug>(
    url: &str,
    sources: &[&str],
    from_url: fn(&LockUrl) -> Result<C>,
    with_tls: fn(C, Tls) -> C,
) {
    let parse = |options: &str| from_url(&format!("{url}{options}").parse()?);
    let spellings = spellings(sources, parse);
    assert!(spellings.contains("ca=ca.test") && spellings.contains("tls_verify=true"), "{url}: {spellings:?}");

    let mut alone = BTreeMap::new();
    for spelling in &spellings {
        let Ok(config) = parse(spelling) else { continue };
        check_setter(&config, with_tls);
        alone.insert(spelling, Policy::of(&config));
    }

    let mut faults = Vec::new();
    for first in &spellings {
        for second in &spellings {
            let Ok(config) = parse(&format!("{first}&{second}")) else { continue };
            let after = Policy::of(&config);
            for (earlier, added) in [(first, second), (second, first)] {
                let Some(before) = alone.get(earlier) else { continue };
                if !after.keeps(before, opt_out(url, earlier, added).unwrap_or(Level::Name)) {
                    faults.push(format!("{url}{first}&{second}: {added} turns {before:?} into {after:?}"));
                }
            }
        }
    }
    assert!(faults.is_empty(), "{} pairs lower the verification:\n{}", faults.len(), faults.join("\n"));

    for tls in setter_arguments() {
        check_setter(&with_tls(parse("tls_verify=true").unwrap(), tls), with_tls);
    }
}

fn check_setter<C: Clone + Debug>(config: &C, with_tls: fn(C, Tls) -> C) {
    let before = Policy::of(config);
    for tls in setter_arguments() {
        let own = Policy::of(&tls);
        let after = Policy::of(&with_tls(config.clone(), tls.clone()));
        // A CA file or a name of the setter replaces the earlier one.
        let expected = Policy { ca: own.ca.or(before.ca.clone()), name: own.name.or(before.name.clone()), ..own };
        assert!(after.keeps(&expected, Level::Name), "{tls:?} turns {config:?} into {after:?}");
    }
}

fn setter_arguments() -> [Tls; 5] {
    [
        Tls::new(),
        Tls::new().with_ca("setter.test"),
        Tls::new().with_server_name("setter.test"),
        Tls::new().with_identity("cert.test", "key.test"),
        Tls::new().without_verification(),
    ]
}

/// Returns each `name=value` that `parse` accepts. One that needs a companion is returned with and without it.
fn spellings<C>(sources: &[&str], parse: impl Fn(&str) -> Result<C>) -> BTreeSet<String> {
    let mut words = BTreeSet::from(["true", "false"]);
    for source in sources.iter().chain(&COMMON) {
        let without_tests = source.split("#[cfg(test)]").next().unwrap();
        let is_word = |text: &&str| !text.is_empty() && !text.contains([' ', '\n', '&', '=']);
        words.extend(without_tests.split('"').filter(is_word));
    }
    let complete = |option: &str| {
        let mut candidates = COMPANIONS.iter().map(|companion| format!("{option}{companion}"));
        candidates.find(|options| parse(options).is_ok())
    };

    let mut spellings = BTreeSet::new();
    for name in &words {
        let with_any_text = format!("{name}={name}.test");
        let options = match parse(&with_any_text) {
            Err(error) if error.to_string().contains("unknown option") => continue,
            // One value is enough for an option that takes a path or a host name.
            _ if complete(&with_any_text).is_some() => vec![with_any_text],
            _ => words.iter().map(|value| format!("{name}={value}")).collect(),
        };
        for option in options {
            if let Some(completed) = complete(&option) {
                spellings.extend([option, completed]);
            }
        }
    }
    spellings
}

/// What a client requires of a connection, from the least to the most.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Level {
    Plaintext,
    Optional,
    Encrypted,
    Chain,
    Name,
}

#[derive(Debug)]
struct Policy {
    level: Level,
    /// The CA file, or `None` for the default authorities.
    ca: Option<String>,
    /// The name in the server's certificate, or `None` for the host.
    name: Option<String>,
}

impl Policy {
    /// Reads the policy from the `Debug` output, because a configuration has no getters.
    fn of(config: &impl Debug) -> Self {
        let shown = format!("{config:?}");
        let field = |prefix: &str| {
            let (_, rest) = shown.split_once(prefix)?;
            rest.split([',', ' ']).next()
        };
        let level = match (field(" mode: "), field(" skips_verification: ")) {
            (Some("Disabled"), _) => Level::Plaintext,
            (Some("Preferred"), _) => Level::Optional,
            (_, Some("true")) => Level::Encrypted,
            (Some("VerifyCa"), Some("false")) => Level::Chain,
            (Some("VerifyIdentity") | None, Some("false")) => Level::Name,
            _ => panic!("no TLS settings in {shown}"),
        };
        let optional = |prefix: &str| field(prefix).unwrap().split('"').nth(1).map(str::to_owned);
        Self { level, ca: optional(" ca: "), name: optional(" server_name: ") }
    }

    /// Returns whether this policy verifies all that `earlier` does, up to the level `limit`.
    fn keeps(&self, earlier: &Self, limit: Level) -> bool {
        let required = earlier.level.min(limit);
        let keeps_ca = required < Level::Chain || earlier.ca.is_none() || self.ca == earlier.ca;
        let keeps_name = required < Level::Name || earlier.name.is_none() || self.name == earlier.name;
        self.level >= required && keeps_ca && keeps_name
    }
}
