//! What a server's settings mean for locks. A field that `INFO` omits is never reported as good.
use lock_core::{Error, ErrorKind, Finding};

use crate::config::RedisConfig;
use crate::connection::info::Info;

const EVICTION_RISK: &str = "a held lock may be evicted, which allows two concurrent holders";
const RESTART_RISK: &str = "a restart may lose locks, which allows two concurrent holders with different tokens";
pub(crate) const FAILOVER_RISK: &str =
    "a failover may lose locks, which allows two concurrent holders with different tokens";

pub(crate) fn findings(info: &Info, config: &RedisConfig) -> Vec<Finding> {
    vec![version(info), role(info, config), eviction(info, config.is_eviction_allowed), persistence(info)]
}

/// Returns the finding for the servers behind a proxy.
pub(crate) fn behind_proxy() -> Finding {
    let found = "maxmemory-policy was not checked, because a proxy does not forward INFO";
    Finding::warning("settings", found, EVICTION_RISK, "verify that the policy is noeviction on every server")
}

/// Returns the finding for a server on which `INFO` has failed.
pub(crate) fn unreadable(error: &Error) -> Finding {
    let found = format!("maxmemory-policy was not checked, because INFO failed: {error}");
    let proxy = if error.kind() == ErrorKind::Unsupported { "; for a proxy, add proxy=true" } else { "" };
    let remedy = format!("allow INFO, or verify that the policy is noeviction{proxy}");
    Finding::warning("settings", found, EVICTION_RISK, remedy)
}

fn version(info: &Info) -> Finding {
    match (info.get("valkey_version"), info.get("redis_version")) {
        (Some(version), _) => Finding::good("version", format!("Valkey {version}")),
        (_, Some(version)) => Finding::good("version", format!("Redis {version}")),
        _ => Finding::note("version", "not checked: INFO omits the version", "the server may be unsupported"),
    }
}

fn role(info: &Info, config: &RedisConfig) -> Finding {
    if info.get("cluster_enabled") == Some("1") && !config.role().is_in_cluster() {
        let error = Error::new(ErrorKind::Unsupported, "the server is a cluster node");
        return Finding::refused("role", error, config.cluster_advice());
    }
    match (info.get("role"), info.get("connected_slaves")) {
        (Some("slave"), _) => {
            let [host, port] = ["master_host", "master_port"].map(|field| info.get(field).unwrap_or("?"));
            // It may be promoted at any moment.
            let error = Error::new(ErrorKind::Unavailable, format!("the server is a replica of {host}:{port}"));
            Finding::refused("role", error, "use a primary")
                .with_consequence("it cannot grant locks, and may lag behind the primary")
        }
        (Some("master"), Some("0")) => Finding::good("role", "a primary without replicas"),
        (Some("master"), Some(count)) => {
            Finding::note("role", format!("a primary with {count} replicas"), FAILOVER_RISK)
        }
        _ => Finding::note("role", "not checked: INFO omits the role or the replicas", FAILOVER_RISK),
    }
}

fn eviction(info: &Info, is_allowed: bool) -> Finding {
    let warning = |found: &str| Finding::warning("eviction", found, EVICTION_RISK, "set the policy to noeviction");
    match (info.get("maxmemory"), info.get("maxmemory_policy")) {
        (Some("0"), _) => Finding::good("eviction", "there is no memory limit"),
        (_, Some("noeviction")) => Finding::good("eviction", "maxmemory-policy is noeviction"),
        (_, None) => warning("not checked: INFO omits maxmemory_policy"),
        (None, Some(policy)) => warning(&format!("maxmemory-policy is {policy}, and INFO omits maxmemory")),
        (Some(_), Some(policy)) => {
            let found = format!("the server evicts keys when its memory is full (maxmemory-policy is {policy})");
            if is_allowed {
                return warning(&found);
            }
            let error = Error::new(ErrorKind::InvalidConfig, found);
            Finding::refused(
                "eviction",
                error,
                "set the policy to noeviction, or accept the risk with eviction=allowed",
            )
            .with_consequence(EVICTION_RISK)
        }
    }
}

fn persistence(info: &Info) -> Finding {
    match info.get("aof_enabled") {
        Some("1") => Finding::good("persistence", "appendonly is on; durability depends on appendfsync"),
        Some(_) => Finding::note("persistence", "appendonly is off", RESTART_RISK),
        None => Finding::note("persistence", "not checked: INFO omits aof_enabled", RESTART_RISK),
    }
}

#[cfg(test)]
mod tests {
    use lock_core::Level;

    use super::*;

    /// Turns a server's answer into a finding.
    fn found(check: &str, info: &str, is_eviction_allowed: bool) -> Finding {
        let config = RedisConfig::new("db", 7).with_eviction_allowed(is_eviction_allowed);
        let findings = findings(&Info(info.replace('\n', "\r\n")), &config);
        findings.into_iter().find(|finding| finding.check == check).unwrap()
    }

    #[test]
    fn a_server_that_throws_locks_away_is_refused_unless_that_is_accepted() {
        let evicting = "maxmemory:100\nmaxmemory_policy:volatile-lru\n";
        let error = found("eviction", evicting, false).into_error().unwrap();
        assert!(
            error.to_string().contains("volatile-lru") && error.to_string().contains("eviction=allowed"),
            "{error}"
        );
        assert_eq!(found("eviction", evicting, true).level, Level::Warning);
        for harmless in ["maxmemory:0\nmaxmemory_policy:volatile-lru", "maxmemory:1\nmaxmemory_policy:noeviction"] {
            assert_eq!(found("eviction", harmless, false).level, Level::Good);
        }
    }

    #[test]
    fn what_the_server_is_decides_whether_it_can_keep_locks() {
        assert_eq!(found("role", "role:master\nconnected_slaves:0", false).level, Level::Good);
        assert_eq!(found("role", "role:master\nconnected_slaves:2", false).level, Level::Note);
        let replica = found("role", "role:slave\nmaster_host:db\nmaster_port:7", false).into_error().unwrap();
        assert_eq!(replica.kind(), ErrorKind::Unavailable);
        assert!(replica.to_string().contains("db:7"), "{replica}");
        assert_eq!(found("role", "cluster_enabled:1", false).into_error().unwrap().kind(), ErrorKind::Unsupported);
    }

    #[test]
    fn version_and_persistence_are_told() {
        assert_eq!(found("version", "redis_version:7.0.15", false).found, "Redis 7.0.15");
        assert_eq!(found("version", "redis_version:7.2.4\nvalkey_version:9.1.2", false).found, "Valkey 9.1.2");
        assert_eq!(found("persistence", "aof_enabled:1", false).level, Level::Good);
        assert_eq!(found("persistence", "aof_enabled:0", false).level, Level::Note);
    }

    #[test]
    fn omitted_fields_are_not_reported_as_good() {
        for check in ["version", "role", "persistence"] {
            assert_eq!(found(check, "", false).level, Level::Note, "{check}");
        }
        for info in ["", "maxmemory:100", "maxmemory_policy:volatile-lru"] {
            assert_eq!(found("eviction", info, false).level, Level::Warning, "{info}");
        }
    }
}
