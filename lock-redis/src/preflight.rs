use std::collections::HashMap;
use std::sync::Arc;

use lock_core::{Claim, Error, ErrorKind, Finding, LockName, Result};

use crate::connection::{Connection, PATIENCE};
use crate::server::Server;
use crate::subscriptions::Subscription;

impl Server {
    /// Checks whether the server is fit for locks: by what it says about itself, and by taking a lock. `try_out` takes
    /// a claim's lock, extends it and gives it back.
    pub async fn preflight(&self, try_out: impl AsyncFnOnce(&Claim) -> Result<()>) -> Vec<Finding> {
        let connection = match self.connection().await {
            Ok(connection) => connection,
            Err(error) => return vec![Finding::refused("connection", error, "")],
        };
        let claim = Claim::on_trial();
        let (mut findings, tried, told) =
            tokio::join!(settings(self, &connection), try_out(&claim), notification(self, &connection, &claim.name));
        findings.push(match tried {
            Ok(()) => Finding::good("rights", "a lock was acquired, extended and released"),
            Err(error) => Finding::refused("rights", error, ""),
        });
        findings.push(told);
        findings
    }
}

async fn notification(server: &Server, connection: &Arc<Connection>, name: &LockName) -> Finding {
    let channel = server.keys().lock(name).to_string();
    let mut publish = redis::cmd("PUBLISH");
    publish.arg(&channel).arg("");
    let told = match Subscription::new(connection, &channel).await {
        Ok(_subscription) => connection.send(&publish, PATIENCE).await.map(drop),
        Err(error) => Err(error),
    };
    match told.map_err(Error::from) {
        Ok(()) => Finding::good("notification", "releases are told to those who wait"),
        Err(error) => Finding::warning(
            "notification",
            error.to_string(),
            "who waits learns of a release only when it asks again, after 2 s at most",
            format!("let the user publish and subscribe to the channels that begin with {:?}", server.config().prefix),
        ),
    }
}

/// What the server says about itself, and what that means for locks.
async fn settings(server: &Server, connection: &Arc<Connection>) -> Vec<Finding> {
    let answer = connection.send(&redis::cmd("INFO"), PATIENCE).await.map_err(Error::from);
    let text = answer.and_then(|answer| {
        redis::from_redis_value::<String>(answer).map_err(|error| Error::new(ErrorKind::Unexpected, error.to_string()))
    });
    match text {
        Ok(text) => judge(&text, server.config().is_eviction_allowed),
        Err(error) => vec![Finding::note(
            "settings",
            format!("they can't be read: {error}"),
            "nobody has looked whether the server may throw locks away when its memory is full",
        )],
    }
}

fn judge(info: &str, is_eviction_allowed: bool) -> Vec<Finding> {
    let info: HashMap<_, _> = info.lines().filter_map(|line| line.trim_end().split_once(':')).collect();
    let says = |key: &str| info.get(key).copied().unwrap_or_default();
    let mut findings = vec![match (says("valkey_version"), says("redis_version")) {
        ("", version) => Finding::good("version", format!("Redis {version}")),
        (version, _) => Finding::good("version", format!("Valkey {version}")),
    }];
    if says("cluster_enabled") == "1" {
        let error = Error::new(ErrorKind::Unsupported, "the server belongs to a cluster, which is not supported yet");
        findings.push(Finding::refused("role", error, "name a server of its own"));
    } else if says("role") == "slave" {
        let primary = format!("{}:{}", says("master_host"), says("master_port"));
        // It may be promoted at any moment.
        let error = Error::new(ErrorKind::Unavailable, format!("the server is a replica of {primary}"));
        findings.push(
            Finding::refused("role", error, "name the primary")
                .with_consequence("it takes no locks, and may not know those that the primary has"),
        );
    } else {
        findings.push(match says("connected_slaves") {
            "" | "0" => Finding::good("role", "a server without replicas"),
            replicas => Finding::note(
                "role",
                format!("a primary with {replicas} replicas"),
                "a failover may lose the newest locks: then two hold one, and the fencing tokens tell them apart",
            ),
        });
    }
    findings.push(match (says("maxmemory"), says("maxmemory_policy")) {
        ("" | "0", _) => Finding::good("eviction", "there is no limit of memory"),
        (_, "noeviction") => Finding::good("eviction", "nothing is thrown away when the memory is full"),
        (_, policy) => {
            let found = format!("when its memory is full the server throws keys away (maxmemory-policy is {policy})");
            if is_eviction_allowed {
                Finding::warning(
                    "eviction",
                    found,
                    "a held lock may vanish, and then two hold it",
                    "set it to noeviction",
                )
            } else {
                let error = Error::new(ErrorKind::InvalidConfig, found);
                Finding::refused("eviction", error, "set it to noeviction, or accept it with eviction=allowed")
                    .with_consequence("a held lock may vanish, and then two hold it")
            }
        }
    });
    findings.push(match says("aof_enabled") {
        "1" => Finding::good("persistence", "locks are written to disk; what that is worth depends on appendfsync"),
        _ => Finding::note(
            "persistence",
            "locks are not written to disk at once",
            "a restart loses the newest locks or all: then two hold one, and the fencing tokens tell them apart",
        ),
    });
    findings
}

#[cfg(test)]
mod tests {
    use lock_core::Level;

    use super::*;

    /// Turns a server's answer into a finding.
    fn found(check: &str, info: &str, is_eviction_allowed: bool) -> Finding {
        let findings = judge(&info.replace('\n', "\r\n"), is_eviction_allowed);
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
}
