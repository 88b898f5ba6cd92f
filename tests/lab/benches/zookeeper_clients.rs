//! What two client crates for ZooKeeper do when it matters: `cargo bench -p lock-lab --bench zookeeper_clients`.
//!
//! It is not about speed, and takes two minutes.
#![allow(clippy::unwrap_used, reason = "a program that fails")]

mod entry;

use std::any::Any;
use std::pin::Pin;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use lock_core::{BootTime, Clock};
use lock_lab::{Port, Relay, Server, zookeeper};
use rustix::time::{ClockId, clock_gettime};
use tokio::runtime::Runtime;
use tokio::time::{sleep, timeout};
use zookeeper_client::{Acls, Client, CreateMode};

/// What the sessions ask for.
const SESSION: Duration = Duration::from_secs(10);

/// No client takes longer to say something.
const LIMIT: Duration = Duration::from_secs(30);

/// What a client has said of its session, and when.
type Said = Arc<Mutex<Vec<(BootTime, String)>>>;

/// Connects, makes the ephemeral node `/mine` and notes what is said. The client is there until the answer is dropped.
type Open = fn(String, Said) -> Pin<Box<dyn Future<Output = Box<dyn Any + Send>> + Send>>;

fn main() {
    entry::run(benchmark);
}

fn benchmark() {
    let clients: [(&str, Open); 2] = [
        ("zookeeper-async", |address, said| Box::pin(open_async(address, said))),
        ("zookeeper-client", |address, said| Box::pin(open_client(address, said))),
    ];
    println!("| what happens | {} | {} |\n| --- | --- | --- |", clients[0].0, clients[1].0);
    for (what, scenario) in [
        ("cut off, session of 10 s", partition as fn(Open) -> Pin<Box<dyn Future<Output = String>>>),
        ("the server is down for 6 s", outage),
        ("nobody listens where it connects", closed_port),
        ("the client is dropped", dropped),
    ] {
        let answers = clients.map(|(_, open)| {
            // What one client leaves behind must not disturb the next one.
            let runtime = Runtime::new().unwrap();
            let answer = runtime.block_on(scenario(open));
            runtime.shutdown_background();
            answer
        });
        println!("| {what} | {} |", answers.join(" | "));
    }
}

async fn open_async(address: String, said: Said) -> Box<dyn Any + Send> {
    let clock = Clock::system();
    let client = zookeeper_async::ZooKeeper::connect(&address, SESSION, |_| {}).await.unwrap();
    client.add_listener(move |state| said.lock().unwrap().push((clock.now(), format!("{state:?}"))));
    let acl = zookeeper_async::Acl::open_unsafe().clone();
    client.create("/mine", Vec::new(), acl, zookeeper_async::CreateMode::Ephemeral).await.unwrap();
    Box::new(client)
}

async fn open_client(address: String, said: Said) -> Box<dyn Any + Send> {
    let clock = Clock::system();
    let client = match Client::connector().with_session_timeout(SESSION).connect(&address).await {
        Ok(client) => client,
        Err(error) => return Box::new(error),
    };
    let mut states = client.state_watcher();
    tokio::spawn(async move {
        loop {
            let state = states.changed().await;
            said.lock().unwrap().push((clock.now(), format!("{state:?}")));
        }
    });
    client.create("/mine", b"", &CreateMode::Ephemeral.with_acls(Acls::anyone_all())).await.unwrap();
    Box::new(client)
}

async fn server() -> Server {
    let [server] = Server::start_together(|[a, b, c]| zookeeper([a], [b], [c])).await.unwrap();
    server
}

/// How long after `since` the node was gone; `None` if it stays.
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
        let (server, clock, said) = (server().await, Clock::system(), Said::default());
        let relay = Relay::to(server.address()).await.unwrap();
        let _client = open(relay.address().to_string(), Arc::clone(&said)).await;
        said.lock().unwrap().clear();
        let cut = clock.now();
        relay.black_hole();
        let gone = gone(&server, &clock, cut).await.unwrap();
        sleep(LIMIT.saturating_sub(gone)).await;
        let first = said.lock().unwrap().first().cloned();
        relay.heal();
        sleep(SESSION / 2).await;
        let last = said.lock().unwrap().last().cloned();
        let first =
            first.map_or("says nothing".to_owned(), |(at, state)| format!("{state} after {:.1?}", at.since(cut)));
        let last = last.map_or("says nothing".to_owned(), |(_, state)| state);
        format!("{first}, node gone after {gone:.1?}; when all is well again: {last}")
    })
}

fn processor_time() -> Duration {
    clock_gettime(ClockId::ProcessCPUTime).try_into().unwrap()
}

fn outage(open: Open) -> Pin<Box<dyn Future<Output = String>>> {
    Box::pin(async move {
        let server = server().await;
        let _client = open(server.address().to_string(), Said::default()).await;
        server.kill().unwrap();
        let before = processor_time();
        sleep(Duration::from_secs(6)).await;
        format!("{:.2?} of processor time", processor_time() - before)
    })
}

fn closed_port(open: Open) -> Pin<Box<dyn Future<Output = String>>> {
    Box::pin(async move {
        let (port, clock, before) = (Port::reserve().unwrap(), Clock::system(), processor_time());
        let begin = clock.now();
        let answer = timeout(LIMIT, open(port.address().to_string(), Said::default())).await;
        let after = clock.now().since(begin);
        let answer =
            if answer.is_ok() { format!("an error after {after:.1?}") } else { format!("nothing within {after:.1?}") };
        format!("{answer}, {:.2?} of processor time", processor_time() - before)
    })
}

fn dropped(open: Open) -> Pin<Box<dyn Future<Output = String>>> {
    Box::pin(async move {
        let (server, clock) = (server().await, Clock::system());
        let client = open(server.address().to_string(), Said::default()).await;
        let dropping = clock.now();
        drop(client);
        gone(&server, &clock, dropping)
            .await
            .map_or("its node stays".to_owned(), |gone| format!("node gone after {gone:.2?}"))
    })
}
