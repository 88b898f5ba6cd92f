//! The backend passes the whole suite on a real server, except for the cases that need a queue in order.
use std::net::SocketAddr;
use std::process::ExitCode;
use std::sync::Arc;
use std::time::Duration;

use lock_conformance::{Entry, Service, Suite};
use lock_lab::{Data, Extra, REDIS, SentinelGroup, Server, link, soon};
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

fn main() -> ExitCode {
    let mut suites = vec![suite("redis", start)];
    if Extra::enabled() {
        for (name, options) in [("sentinel", ""), ("sentinel with replicas", "?replicas=2")] {
            suites.push(suite(&Extra::TOPOLOGIES.tag(name), move || start_with_sentinel(options)).with_parallelism(8));
        }
    }
    Suite::run_together(suites)
}

fn suite(name: &str, start: impl Fn() -> Result<Service, String> + Send + Sync + 'static) -> Suite {
    Suite::starting(name, move || REDIS.reason_to_skip().map_or_else(&start, Err))
        .with_processes(backend)
        .with_expected_skips(EXPECTED_SKIPS)
        .with_version(Suite::VERSION)
}

fn backend(url: &str) -> RedisBackend {
    RedisBackend::new(RedisConfig::from_url(&url.parse().expect("the URL is valid")).expect("the options are valid"))
}

/// A server of its own, with what an operator can do to it.
fn start() -> Result<Service, String> {
    let runtime = Runtime::new().expect("the system gives threads");
    let server = Arc::new(runtime.block_on(Server::start(lock_lab::redis)).map_err(|error| error.to_string())?);
    let address = server.address();
    Ok(service(format!("redis://{address}"), address)
        .with_link(move || {
            let (address, set) = link(address);
            (backend(&format!("redis://{address}")), set)
        })
        .with_restart(move || {
            let server = Arc::clone(&server);
            async move { server.restart(Data::Lost).await.expect("it starts again") }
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

/// Returns the service at `url`, whose keys are on the server at `address`.
fn service(url: String, address: SocketAddr) -> Service {
    let opened = url.clone();
    Service::new(move || backend(&opened))
        .with_address(url)
        .with_evict(move |name| async move {
            let _: () = ask(address, redis::cmd("DEL").arg(key(&name))).await;
        })
        .with_look(move |name| async move {
            let left: i64 = ask(address, redis::cmd("PTTL").arg(key(&name))).await;
            u64::try_from(left)
                .map(|left| Entry::new().with_remaining(Duration::from_millis(left)))
                .into_iter()
                .collect()
        })
}

fn key(name: &lock_core::LockName) -> String {
    format!("lock:{name}")
}

/// Asks the server with a plain client.
async fn ask<T: redis::FromRedisValue>(address: SocketAddr, command: &redis::Cmd) -> T {
    let client = redis::Client::open(format!("redis://{address}")).expect("the address is one");
    // By default it waits half a second for an answer, which a busy machine may need.
    let patient = redis::AsyncConnectionConfig::new().set_connection_timeout(None).set_response_timeout(None);
    let mut connection =
        client.get_multiplexed_async_connection_with_config(&patient).await.expect("the server is there");
    command.query_async(&mut connection).await.expect("the server answers")
}
