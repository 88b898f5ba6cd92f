//! Compares how two client crates for ZooKeeper handle faults. The results explain which crate the ZooKeeper backend
//! uses.
use std::any::Any;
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
const SESSION_TIMEOUT: Duration = Duration::from_secs(10);

/// How long a client has to report a fault.
const LIMIT: Duration = Duration::from_secs(30);

/// A session state that a client has reported.
#[derive(Clone)]
struct Report {
    at: BootTime,
    state: String,
}

type Reports = Arc<Mutex<Vec<Report>>>;

#[derive(Clone, Copy)]
enum Library {
    ZookeeperAsync,
    ZookeeperClient,
}

impl Library {
    /// Connects, creates the ephemeral znode `/mine`, and adds each session state that the client reports to `reports`.
    /// Dropping the returned box drops the client.
    async fn open(self, address: String, reports: Reports) -> Box<dyn Any + Send> {
        match self {
            Self::ZookeeperAsync => open_async(address, reports).await,
            Self::ZookeeperClient => open_client(address, reports).await,
        }
    }
}

pub(crate) fn run() {
    print_head(&["fault", "zookeeper-async", "zookeeper-client"]);
    compare("a partition, with a session of 10 s", partition);
    compare("the server is down for 6 s", outage);
    compare("nothing listens at the address", closed_port);
    compare("the client is dropped", dropped);
}

/// Runs `scenario` with each library, and prints the row.
fn compare(fault: &str, scenario: impl AsyncFn(Library) -> String) {
    let mut results = Vec::new();
    for library in [Library::ZookeeperAsync, Library::ZookeeperClient] {
        // The tasks that one client leaves behind must not disturb the next client.
        let runtime = Runtime::new().unwrap();
        results.push(runtime.block_on(scenario(library)));
        runtime.shutdown_background();
    }
    println!("| {fault} | {} |", results.join(" | "));
}

async fn open_async(address: String, reports: Reports) -> Box<dyn Any + Send> {
    let clock = Clock::system();
    let client = zookeeper_async::ZooKeeper::connect(&address, SESSION_TIMEOUT, |_| {}).await.unwrap();
    client.add_listener(move |state| {
        reports.lock().unwrap().push(Report { at: clock.now(), state: format!("{state:?}") })
    });
    let acl = zookeeper_async::Acl::open_unsafe().clone();
    client.create("/mine", Vec::new(), acl, zookeeper_async::CreateMode::Ephemeral).await.unwrap();
    Box::new(client)
}

async fn open_client(address: String, reports: Reports) -> Box<dyn Any + Send> {
    let clock = Clock::system();
    let client = match Client::connector().with_session_timeout(SESSION_TIMEOUT).connect(&address).await {
        Ok(client) => client,
        Err(error) => return Box::new(error),
    };
    let mut states = client.state_watcher();
    tokio::spawn(async move {
        loop {
            let state = states.changed().await;
            reports.lock().unwrap().push(Report { at: clock.now(), state: format!("{state:?}") });
        }
    });
    client.create("/mine", b"", &CreateMode::Ephemeral.with_acls(Acls::anyone_all())).await.unwrap();
    Box::new(client)
}

async fn server() -> Server {
    let [server] =
        Server::start_together(|[client, peer, election]| zookeeper([client], [peer], [election])).await.unwrap();
    server
}

/// Returns how long after `since` the znode was deleted, or `None` if it remains.
async fn wait_for_deletion(server: &Server, clock: &Clock, since: BootTime) -> Option<Duration> {
    let observer = Client::connect(&server.address().to_string()).await.unwrap();
    let (stat, watcher) = observer.check_and_watch_stat("/mine").await.unwrap();
    if stat.is_some() {
        timeout(LIMIT, watcher.changed()).await.ok()?;
    }
    Some(clock.now().since(since))
}

async fn partition(library: Library) -> String {
    let server = server().await;
    let clock = Clock::system();
    let reports = Reports::default();
    let relay = Relay::to(server.address()).await.unwrap();
    let _client = library.open(relay.address().to_string(), Arc::clone(&reports)).await;
    reports.lock().unwrap().clear();
    let partitioned_at = clock.now();
    relay.black_hole();
    let deleted_after = wait_for_deletion(&server, &clock, partitioned_at).await.unwrap();
    sleep(LIMIT.saturating_sub(deleted_after)).await;
    let first_report = reports.lock().unwrap().first().cloned();
    relay.heal();
    sleep(SESSION_TIMEOUT / 2).await;
    let last_report = reports.lock().unwrap().last().cloned();

    let first = match first_report {
        Some(Report { at, state }) => format!("{state} after {:.1?}", at.since(partitioned_at)),
        None => "no report".to_owned(),
    };
    let last = last_report.map_or("no report".to_owned(), |report| report.state);
    format!("{first}, znode deleted after {deleted_after:.1?}; after the partition: {last}")
}

async fn outage(library: Library) -> String {
    let server = server().await;
    let _client = library.open(server.address().to_string(), Reports::default()).await;
    server.kill().unwrap();
    let before = cpu_time();
    sleep(Duration::from_secs(6)).await;
    format!("{:.2?} of CPU time", cpu_time() - before)
}

async fn closed_port(library: Library) -> String {
    let port = Port::reserve().unwrap();
    let clock = Clock::system();
    let before = cpu_time();
    let begin = clock.now();
    let result = timeout(LIMIT, library.open(port.address().to_string(), Reports::default())).await;
    let elapsed = clock.now().since(begin);
    // Nothing listens on the port, so `open` can only have returned because it failed to connect.
    let has_returned = result.is_ok();
    let outcome =
        if has_returned { format!("an error after {elapsed:.1?}") } else { format!("nothing within {elapsed:.1?}") };
    format!("{outcome}, {:.2?} of CPU time", cpu_time() - before)
}

async fn dropped(library: Library) -> String {
    let server = server().await;
    let clock = Clock::system();
    let client = library.open(server.address().to_string(), Reports::default()).await;
    let dropped_at = clock.now();
    drop(client);
    match wait_for_deletion(&server, &clock, dropped_at).await {
        Some(delay) => format!("znode deleted after {delay:.2?}"),
        None => "its znode remains".to_owned(),
    }
}
