//! kube-scheduler elects its leader with client-go, and logs when it has become the leader.
use lock_core::{Backend, LockClient, Mode};
use lock_lab::{Program, Server, Setup, acquires, is_refused, soon};
use serde_json::json;
use tokio::time::{Instant, sleep};

use crate::support::{Namespace, SECOND, claim, until};

const SCHEDULER: Program = Program { name: "kube-scheduler", package: "kubernetes-server" };

/// The scheduler's lease duration, in seconds. It stops leading earlier if it cannot renew.
const DURATION: u32 = 6;

async fn candidate(namespace: &Namespace, lease: &str) -> Server {
    let file = |option, name| format!("--{option}={}", namespace.cluster.file(name).display());
    let scheduler = Server::start(|port| {
        let listen = ["--bind-address=127.0.0.1".to_owned(), format!("--secure-port={}", port.number())];
        Setup::new(SCHEDULER, port)
            .with_args(listen)
            .with_args(
                ["kubeconfig", "authentication-kubeconfig", "authorization-kubeconfig"]
                    .map(|it| file(it, "kubeconfig")),
            )
            .with_args([file("tls-cert-file", "cert.pem"), file("tls-private-key-file", "key.pem")])
            .with_args(["--leader-elect-resource-namespace", &namespace.name, "--leader-elect-resource-name", lease])
            .with_args([format!("--leader-elect-lease-duration={DURATION}s")])
            .with_args(["--leader-elect-renew-deadline=5s", "--leader-elect-retry-period=200ms"])
    });
    let scheduler = scheduler.await.unwrap();
    until(async || has_logged(&scheduler, "attempting to acquire leader lease")).await;
    scheduler
}

fn has_logged(scheduler: &Server, text: &str) -> bool {
    scheduler.output().unwrap().to_lowercase().contains(text)
}

fn has_led(scheduler: &Server) -> bool {
    has_logged(scheduler, "successfully acquired lease")
}

pub(crate) async fn there_is_one_leader_in_either_order() {
    let namespace = Namespace::new("election").await;
    tokio::join!(go_leads_first(&namespace), a_writer_leads_first(&namespace), a_reader_crashes(&namespace));
}

async fn go_leads_first(namespace: &Namespace) {
    let scheduler = candidate(namespace, "go").await;
    until(async || has_led(&scheduler)).await;
    let writer = LockClient::new(namespace.backend()).lock("go");
    let reader = LockClient::new(namespace.backend()).lock("go").shared();
    let waiter = tokio::spawn(writer.acquire());
    sleep(SECOND * (DURATION + 4)).await;
    assert!(!waiter.is_finished() && reader.try_acquire().await.unwrap().is_none());
    scheduler.stop().unwrap();
    // The scheduler's clock is this host's.
    let renewed = namespace.get("go").await["spec"]["renewTime"].take();
    let guard = soon(waiter).await.unwrap().unwrap();
    assert!(
        lock_core::Clock::wall() > humantime::parse_rfc3339(renewed.as_str().unwrap()).unwrap() + SECOND * DURATION
    );
    scheduler.continue_().unwrap();
    until(async || has_logged(&scheduler, "failed to renew lease")).await;
    until(async || has_logged(&scheduler, "leaderelection lost")).await;
    guard.extend(guard.ttl()).await.unwrap();
}

async fn a_writer_leads_first(namespace: &Namespace) {
    let lock = LockClient::new(namespace.backend()).lock("writer").ttl(SECOND * 10);
    let guard = lock.acquire().await.unwrap();
    let scheduler = candidate(namespace, "writer").await;
    sleep(guard.ttl() + SECOND * 4).await;
    assert!(guard.is_held() && !has_led(&scheduler));
    guard.finish().await.unwrap();
    until(async || has_led(&scheduler)).await;
    assert!(lock.try_acquire().await.unwrap().is_none());
}

/// The scheduler must wait for the reader's TTL, which is longer than its own.
async fn a_reader_crashes(namespace: &Namespace) {
    let backend = namespace.backend();
    let mut first = claim("reader");
    first.mode = Mode::Shared;
    let mut crashed = claim("reader");
    crashed.mode = Mode::Shared;
    crashed.ttl = SECOND * DURATION * 2;
    acquires(&backend, &mut first).await;
    let scheduler = candidate(namespace, "reader").await;
    let start = Instant::now();
    acquires(&backend, &mut crashed).await;
    backend.release(&first).await.unwrap();
    until(async || has_led(&scheduler)).await;
    assert!(start.elapsed() > crashed.ttl);
    assert_eq!(backend.inspect(&first.name).await.unwrap().unwrap().token, None);
}

/// From client-go 0.34 on, a leader that has failed to renew clears the identity, even if that is its successor's.
pub(crate) async fn a_cleared_identity_frees_no_lock_and_is_restored() {
    let namespace = Namespace::new("cleared").await;
    let set_identity = async |name, identity: &str| {
        namespace.send("PATCH", name, json!({ "spec": { "holderIdentity": identity } })).await;
    };
    acquires(&namespace.backend(), &mut claim("partitioned")).await;
    for identity in ["", "go", ""] {
        set_identity("partitioned", identity).await;
        is_refused(&namespace.backend(), &mut claim("partitioned")).await;
    }

    // No extension is due during the test, so only the watch can notify the holder.
    let guard = LockClient::new(namespace.backend()).lock("a").ttl(SECOND * 3600).shared().await.unwrap();
    set_identity("a", "").await;
    until(async || namespace.get("a").await["spec"]["holderIdentity"] == "fencelock:shared").await;
    assert!(guard.is_held());
    set_identity("a", "go").await;
    soon(guard.lost()).await;
    assert_eq!(namespace.get("a").await["spec"]["holderIdentity"], "go");
    set_identity("a", "").await;
    acquires(&namespace.backend(), &mut claim("a")).await;
}
