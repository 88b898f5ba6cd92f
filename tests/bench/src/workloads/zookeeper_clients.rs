//! How two client crates for ZooKeeper handle faults, which is the reason for the backend's choice.
use std::any::Any;
use std::pin::Pin;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use lock_core::{BootTime, Clock};
use lock_lab::{Port, Relay, Server, zookeeper};
use tokio::runtime::Runtime;
use tokio::time::{sleep, timeout};
use zookeeper_client::{Acls, Client, CreateMode};

use crate::process::cpu_time;
use crate::table::print_head;

/// The requested session timeout.
const SESSION: Duration = Duration::from_secs(10);

/// How long a client has to report a fault.
const LIMIT: Duration = Duration::from_secs(30);

/// The session states that a client has reported, and when.
type Reports = Arc<Mutex<Vec<(BootTime, String)>>>;

/// Connects, creates the ephemeral znode `/mine`, and records the reports. Dropping the result drops the client.
type Open = fn(String, Reports) -> Pin<Box<dyn Future<Output = Box<dyn Any + Send>> + Send>>;

pub(crate) fn run() {
    let clients: [(&str, Open); 2] = [
        ("zookeeper-async", |address, reports| Box::pin(open_async(address, reports))),
        ("zookeeper-client", |address, reports| Box::pin(open_client(address, reports))),
    ];
    print_head(&["fault", clients[0].0, clients[1].0]);
    for (what, scenario) in [
        ("a partition, with a session of 10 s", partition as fn(Open) -> Pin<Box<dyn Future<Output = String>>>),
        ("the server is down for 6 s", outage),
        ("nothing listens at the address", closed_port),
        ("the client is dropped", dropped),
    ] {
        let results = clients.map(|(_, open)| {
            // What one client leaves behind must not disturb the next one.
            let runtime = Runtime::new().unwrap();
            let result = runtime.block_on(scenario(open));
            runtime.shutdown_background();
            result
        });
        println!("| {what} | {} |", results.join(" | "));
    }
}

async fn open_async(address: String, reports: Reports) -> Box<dyn Any + Send> {
    let clock = Clock::system();
    let client = zookeeper_async::ZooKeeper::connect(&address, SESSION, |_| {}).await.unwrap();
    client.add_listener(move |state| reports.lock().unwrap().push((clock.now(), format!("{state:?}"))));
    let acl = zookeeper_async::Acl::open_unsafe().clone();
    client.create("/mine", Vec::new(), acl, zookeeper_async::CreateMode::Ephemeral).await.unwrap();
    Box::new(client)
}

async fn open_client(address: String, reports: Reports) -> Box<dyn Any + Send> {
    let clock = Clock::system();
    let client = match Client::connector().with_session_timeout(SESSION).connect(&address).await {
        Ok(client) => client,
        Err(error) => return Box::new(error),
    };
    let mut states = client.state_watcher();
    tokio::spawn(async move {
        loop {
            let state = states.changed().await;
            reports.lock().unwrap().push((clock.now(), format!("{state:?}")));
        }
    });
    client.create("/mine", b"", &CreateMode::Ephemeral.with_acls(Acls::anyone_all())).await.unwrap();
    Box::new(client)
}

async fn server() -> Server {
    let [server] = Server::start_together(|[a, b, c]| zookeeper([a], [b], [c])).await.unwrap();
    server
}

/// Returns how long after `since` the znode was deleted, or `None` if it remains.
async fn gone(server: &Server, clock: &Clock, since: BootTime) -> Option<Duration> {
    let plain = Client::connect(&server.address().to_string()).await.unwrap();
    let (stat, end) = plain.check_and_watch_stat("/mine").await.unwrap();
    if stat.is_some() {
        timeout(LIMIT, end.changed()).await.ok()?;
    }
    Some(clock.now().since(since))
}

fn partition(open: Open) -> Pin<Box<dyn Future<Output = String>>> {
    Box::pin(async move {
        let (server, clock, reports) = (server().await, Clock::system(), Reports::default());
        let relay = Relay::to(server.address()).await.unwrap();
        let _client = open(relay.address().to_string(), Arc::clone(&reports)).await;
        reports.lock().unwrap().clear();
        let cut = clock.now();
        relay.black_hole();
        let gone = gone(&server, &clock, cut).await.unwrap();
        sleep(LIMIT.saturating_sub(gone)).await;
        let first = reports.lock().unwrap().first().cloned();
        relay.heal();
        sleep(SESSION / 2).await;
        let last = reports.lock().unwrap().last().cloned();
        let first = first.map_or("no report".to_owned(), |(at, state)| format!("{state} after {:.1?}", at.since(cut)));
        let last = last.map_or("no report".to_owned(), |(_, state)| state);
        format!("{first}, znode deleted after {gone:.1?}; after the partition: {last}")
    })
}

fn outage(open: Open) -> Pin<Box<dyn Future<Output = String>>> {
    Box::pin(async move {
        let server = server().await;
        let _client = open(server.address().to_string(), Reports::default()).await;
        server.kill().unwrap();
        let before = cpu_time();
        sleep(Duration::from_secs(6)).await;
        format!("{:.2?} of CPU time", cpu_time() - before)
    })
}

fn closed_port(open: Open) -> Pin<Box<dyn Future<Output = String>>> {
    Box::pin(async move {
        let (port, clock, before) = (Port::reserve().unwrap(), Clock::system(), cpu_time());
        let begin = clock.now();
        let result = timeout(LIMIT, open(port.address().to_string(), Reports::default())).await;
        let after = clock.now().since(begin);
        let result =
            if result.is_ok() { format!("an error after {after:.1?}") } else { format!("nothing within {after:.1?}") };
        format!("{result}, {:.2?} of CPU time", cpu_time() - before)
    })
}

fn dropped(open: Open) -> Pin<Box<dyn Future<Output = String>>> {
    Box::pin(async move {
        let (server, clock) = (server().await, Clock::system());
        let client = open(server.address().to_string(), Reports::default()).await;
        let dropping = clock.now();
        drop(client);
        gone(&server, &clock, dropping)
            .await
            .map_or("its znode remains".to_owned(), |gone| format!("znode deleted after {gone:.2?}"))
    })
}
