//! The backend passes the whole suite on a real server, except for the cases that need a strict FIFO queue.
use std::net::SocketAddr;
use std::process::ExitCode;
use std::sync::Arc;
use std::time::Duration;

use lock_conformance::{Entry, Need, Service, Suite};
use lock_core::LockName;
use lock_lab::{Data, Extra, RedisCluster, SentinelGroup, Server, ServerError, soon, twemproxy};
use lock_matrix::{Deployment, Kind, Options, Subject, cases_needing};
use lock_redis::{RedisBackend, RedisConfig};

const SUBJECT: Subject<RedisBackend> = Subject {
    kind: Kind::Redis,
    open: |url| RedisConfig::from_url(&url.parse()?).map(RedisBackend::new),
    lacks: &[Need::Fifo],
};

/// A proxy forwards neither `SCAN` nor `SUBSCRIBE`.
const PROXY_LACKS: [Need; 4] = [Need::Fifo, Need::List, Need::PushedLoss, Need::PushedWakeup];

fn main() -> ExitCode {
    let mut suites = vec![SUBJECT.suite("redis", || start(&[], ""))];
    if Extra::enabled() {
        for (name, options) in [("sentinel", ""), ("sentinel with replicas", "?replicas=2")] {
            suites.push(topology(name, move || start_with_sentinel(options)));
        }
        for (name, options) in [("cluster", ""), ("cluster with replicas", "?replicas=1")] {
            suites.push(topology(name, move || start_cluster(options)));
        }
        suites.extend([
            topology("lock_delay", || start(&[], "lock_delay=15s")),
            topology("lock_delay on sentinel", || start_with_sentinel("?lock_delay=15s")),
            topology("lock_delay on sentinel with replicas", || start_with_sentinel("?lock_delay=15s&replicas=2")),
            topology("lock_delay on cluster", || start_cluster("?lock_delay=15s&prefix={locks}:")),
        ]);
        suites.push(topology("resp2", || start(&["--rename-command", "HELLO", ""], "protocol=resp2")));
        suites.push(topology("twemproxy", start_with_proxy).with_expected_skips(cases_needing(&PROXY_LACKS)));
    }
    Suite::run_together(suites)
}

/// Ten of these suites run together, and with two cases each they already keep two cores busy.
fn topology(name: &str, start: impl AsyncFn() -> Result<Service, ServerError> + Send + Sync + 'static) -> Suite {
    SUBJECT.suite(&Extra::TOPOLOGIES.tag(name), start).with_parallelism(2)
}

/// Starts a dedicated server, which the suite may restart.
async fn start(settings: &[&str], options: &'static str) -> Result<Service, ServerError> {
    let deployment = Deployment::start_with(Kind::Redis, Options { settings, ..Options::default() }).await?;
    let service = SUBJECT.service(&deployment, options);
    Ok(with_keys_on(deployment.addresses()[0], options, service).with_restart(move || deployment.restart(Data::Lost)))
}

/// Starts twemproxy in front of one server.
async fn start_with_proxy() -> Result<Service, ServerError> {
    let deployment = Deployment::start_with(Kind::Redis, Options::default()).await?;
    let [proxy] = Server::start_together(|ports| [twemproxy(ports, &deployment.addresses())]).await?;
    let url = |address| format!("redis://{address}?proxy=true");
    let service = SUBJECT.service_at(url(proxy.address()), move |route| url(route(proxy.address())));
    Ok(with_keys_on(deployment.addresses()[0], "", service).with_restart(move || deployment.restart(Data::Lost)))
}

/// Starts three primaries with one replica each, which do not fail over during the suite.
async fn start_cluster(options: &'static str) -> Result<Service, ServerError> {
    let cluster = Arc::new(soon(RedisCluster::start(3, 1, |setup, _| setup)).await?);
    let linked = Arc::clone(&cluster);
    let service = SUBJECT.service_at(cluster.url() + options, move |route| linked.url_via(route) + options);
    Ok(with_keys_on(cluster.servers()[0].address(), options, service).with_restart(move || {
        let cluster = Arc::clone(&cluster);
        async move {
            for primary in &cluster.servers()[..3] {
                primary.restart(Data::Lost).await.expect("failed to restart a primary");
            }
            for primary in 0..3 {
                soon(cluster.wait_for_primary(primary, 1)).await;
            }
        }
    }))
}

/// Starts a primary, two replicas and three sentinels, which do not fail over during the suite.
async fn start_with_sentinel(options: &'static str) -> Result<Service, ServerError> {
    let group = Arc::new(soon(SentinelGroup::start(Duration::from_secs(600), |setup, _| setup)).await?);
    let linked = Arc::clone(&group);
    let service = SUBJECT.service_at(group.url() + options, move |route| {
        linked.url_via(&Vec::from_iter(linked.servers().iter().map(Server::address).map(route))) + options
    });
    Ok(with_keys_on(group.servers()[0].address(), options, service).with_restart(move || {
        let group = Arc::clone(&group);
        async move {
            group.servers()[0].restart(Data::Lost).await.expect("failed to restart the primary");
            soon(group.wait_for_replicas(0, 2)).await;
        }
    }))
}

/// Adds the hooks that read and delete keys on the server at `address`, or in its cluster.
fn with_keys_on(address: SocketAddr, options: &str, service: Service) -> Service {
    let prefix = if options.contains("prefix={locks}:") { "{locks}:" } else { "lock:" };
    let key = move |name: &LockName| format!("{prefix}{name}");
    service
        .with_evict(move |name| async move {
            let _: () = query(address, redis::cmd("DEL").arg(key(&name))).await;
        })
        .with_look(move |name| async move {
            let ttl: i64 = query(address, redis::cmd("PTTL").arg(key(&name))).await;
            u64::try_from(ttl).map(|ttl| Entry::new().with_remaining(Duration::from_millis(ttl))).into_iter().collect()
        })
}

/// Sends a command with a plain Redis client, and follows a cluster's redirects.
async fn query<T: redis::FromRedisValue + Send>(address: SocketAddr, command: &redis::Cmd) -> T {
    let client = redis::Client::open(format!("redis://{address}")).expect("invalid address");
    // A busy machine can exceed the default response timeout of 500 ms.
    let without_timeouts = redis::AsyncConnectionConfig::new().set_connection_timeout(None).set_response_timeout(None);
    let mut connection =
        client.get_multiplexed_async_connection_with_config(&without_timeouts).await.expect("failed to connect");
    let response = command.query_async(&mut connection).await;
    match response.as_ref().err().and_then(redis::RedisError::redirect_node) {
        Some((owner, _)) => Box::pin(query(owner.parse().expect("the redirect has no IP address"), command)).await,
        None => response.expect("the command failed"),
    }
}
