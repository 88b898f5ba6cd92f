//! The backend passes the whole suite on a real server, except for the cases that need a strict FIFO queue.
use std::net::SocketAddr;
use std::process::ExitCode;
use std::sync::Arc;
use std::time::Duration;

use lock_conformance::{Entry, Service, Suite};
use lock_core::LockName;
use lock_lab::{Data, Extra, REDIS, RedisCluster, SentinelGroup, Server, link, soon, twemproxy};
use lock_redis::{RedisBackend, RedisConfig};
use tokio::runtime::Runtime;

const EXPECTED_SKIPS: [&str; 13] = [
    "2_floor::a_grant_to_a_waiter_lives_as_long_as_promised",
    "3_ceiling::a_place_in_the_queue_ends_of_itself",
    "3_ceiling::a_place_that_is_asked_for_again_lives_on",
    "4_idempotence::asking_again_keeps_one_place_in_the_queue",
    "6_own_only::a_lock_that_is_taken_away_leaves_the_waiters_their_places",
    "6_own_only::leaving_the_queue_leaves_the_other_waiters_alone",
    "7_no_trace::a_refused_try_does_not_stand_before_a_waiter",
    "7_no_trace::a_try_does_not_overtake_a_waiter",
    "7_no_trace::waiters_are_served_in_order",
    "7_no_trace::waiters_for_names_that_are_almost_the_same_are_independent",
    "processes::waiters_of_several_processes_are_served_in_order",
    "watching::a_place_that_is_gone_calls_at_once",
    "watching::the_next_in_the_queue_is_called",
];

/// A proxy forwards neither `SCAN` nor `SUBSCRIBE`.
const PROXY_SKIPS: [&str; 20] = [
    "watermarks::all_watermarks_are_listed",
    "10_honest_errors::a_listing_without_an_answer_is_not_empty",
    "looking::a_listing_goes_on_after_a_name",
    "looking::held_locks_are_listed_in_the_order_of_their_names",
    "looking::many_held_locks_are_all_listed",
    "looking::names_are_listed_in_the_order_of_their_bytes",
    "looking::what_ran_out_is_not_listed",
    "shared_operations::a_force_released_reader_is_notified",
    "shared_operations::a_shared_lock_is_listed_once",
    "shared_waiting::a_writer_is_notified_when_the_last_reader_leaves",
    "shared_waiting::all_readers_are_notified_after_a_writer",
    "shared_waiting::readers_are_notified_when_the_writer_ahead_gives_up",
    "watching::a_free_lock_calls_at_once",
    "watching::a_holder_is_called_when_its_lock_is_taken_away",
    "watching::a_holder_without_a_grant_is_called_at_once",
    "watching::a_release_calls_a_waiter",
    "watching::a_watch_whose_connection_broke_does_not_sleep_on",
    "watching::no_release_is_missed",
    "watching::one_watch_given_up_leaves_the_others",
    "watching::taking_a_lock_away_calls_a_waiter",
];

fn main() -> ExitCode {
    let mut suites = vec![suite("redis", || start(&[], ""))];
    if Extra::enabled() {
        for (name, options) in [("sentinel", ""), ("sentinel with replicas", "?replicas=2")] {
            suites.push(topology(name, move || start_with_sentinel(options)));
        }
        for (name, options) in [("cluster", ""), ("cluster with replicas", "?replicas=1")] {
            suites.push(topology(name, move || start_cluster(options)));
        }
        suites.extend([
            topology("lock_delay", || start(&[], "?lock_delay=15s")),
            topology("lock_delay on sentinel", || start_with_sentinel("?lock_delay=15s")),
            topology("lock_delay on sentinel with replicas", || start_with_sentinel("?lock_delay=15s&replicas=2")),
            topology("lock_delay on cluster", || start_cluster("?lock_delay=15s&prefix={locks}:")),
        ]);
        suites.push(topology("resp2", || start(&["--rename-command", "HELLO", ""], "?protocol=resp2")));
        suites.push(
            topology("twemproxy", start_with_proxy).with_expected_skips(EXPECTED_SKIPS.into_iter().chain(PROXY_SKIPS)),
        );
    }
    Suite::run_together(suites)
}

fn suite(name: &str, start: impl Fn() -> Result<Service, String> + Send + Sync + 'static) -> Suite {
    Suite::starting(name, move || REDIS.reason_to_skip().map_or_else(&start, Err))
        .with_processes(backend)
        .with_expected_skips(EXPECTED_SKIPS)
        .with_version(Suite::VERSION)
}

fn topology(name: &str, start: impl Fn() -> Result<Service, String> + Send + Sync + 'static) -> Suite {
    suite(&Extra::TOPOLOGIES.tag(name), start).with_parallelism(8)
}

fn backend(url: &str) -> RedisBackend {
    RedisBackend::new(RedisConfig::from_url(&url.parse().expect("invalid URL")).expect("invalid URL options"))
}

/// Starts a dedicated server, which the suite may restart.
fn start(args: &[&str], options: &'static str) -> Result<Service, String> {
    let runtime = Runtime::new().expect("failed to build a tokio runtime");
    let server = runtime.block_on(Server::start(|port| lock_lab::redis(port).with_args(args)));
    let server = Arc::new(server.map_err(|error| error.to_string())?);
    Ok(service_at(server.address(), options, server.address()).with_restart(move || {
        let server = Arc::clone(&server);
        async move { server.restart(Data::Lost).await.expect("failed to restart the server") }
    }))
}

/// Starts twemproxy in front of one server.
fn start_with_proxy() -> Result<Service, String> {
    let runtime = Runtime::new().expect("failed to build a tokio runtime");
    let servers = runtime.block_on(Server::start_together(|[port, proxy, statistics]| {
        [twemproxy([proxy, statistics], &[port.address()]), lock_lab::redis(port)]
    }));
    let servers = Arc::new(servers.map_err(|error| error.to_string())?);
    Ok(service_at(servers[0].address(), "?proxy=true", servers[1].address()).with_restart(move || {
        let servers = Arc::clone(&servers);
        async move { servers[1].restart(Data::Lost).await.expect("failed to restart the server") }
    }))
}

/// Starts three primaries with one replica each, which do not fail over during the suite.
fn start_cluster(options: &'static str) -> Result<Service, String> {
    let runtime = Runtime::new().expect("failed to build a tokio runtime");
    let cluster = runtime.block_on(soon(RedisCluster::start(3, 1, |setup, _| setup)));
    let cluster = Arc::new(cluster.map_err(|error| error.to_string())?);
    let linked = Arc::clone(&cluster);
    Ok(service(cluster.url() + options, cluster.servers()[0].address())
        .with_link(move || {
            let mut links = Vec::new();
            let url = linked.url_via(|target| {
                let (address, set) = link(target);
                links.push(set);
                address
            });
            (backend(&(url + options)), move |network| links.iter().for_each(|set| set(network)))
        })
        .with_restart(move || {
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
fn start_with_sentinel(options: &'static str) -> Result<Service, String> {
    let runtime = Runtime::new().expect("failed to build a tokio runtime");
    let group = runtime.block_on(soon(SentinelGroup::start(Duration::from_secs(600), |setup, _| setup)));
    let group = Arc::new(group.map_err(|error| error.to_string())?);
    let linked = Arc::clone(&group);
    Ok(service(group.url() + options, group.servers()[0].address())
        .with_link(move || {
            let (addresses, links): (Vec<_>, Vec<_>) = linked.servers().iter().map(Server::address).map(link).unzip();
            (backend(&(linked.url_via(&addresses) + options)), move |network| links.iter().for_each(|set| set(network)))
        })
        .with_restart(move || {
            let group = Arc::clone(&group);
            async move {
                group.servers()[0].restart(Data::Lost).await.expect("failed to restart the primary");
                soon(group.wait_for_replicas(0, 2)).await;
            }
        }))
}

/// Returns the service at one `address`, whose keys are on `server`.
fn service_at(address: SocketAddr, options: &'static str, server: SocketAddr) -> Service {
    service(format!("redis://{address}{options}"), server).with_link(move || {
        let (address, set) = link(address);
        (backend(&format!("redis://{address}{options}")), set)
    })
}

/// Returns the service at `url`, whose keys are on the server at `address`, or in its cluster.
fn service(url: String, address: SocketAddr) -> Service {
    let opened = url.clone();
    let prefix = if url.contains("prefix={locks}:") { "{locks}:" } else { "lock:" };
    let key = move |name: &LockName| format!("{prefix}{name}");
    Service::new(move || backend(&opened))
        .with_address(url)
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
