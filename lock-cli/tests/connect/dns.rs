//! Host names that resolve slowly, to several addresses, or to a new one. All addresses are on the loopback interface.
use std::fs;
use std::process::Stdio;
use std::time::Duration;

use lock_lab::Relay;
use lock_matrix::{Access, Certificate, Deployment, Kind, interceptor};
use tokio::net::TcpListener;
use tokio::process::{Child, Command};
use tokio::task::JoinSet;
use tokio::time::sleep;

use crate::support::dns::Dns;
use crate::support::service::{self, assert_ran};
use crate::support::{Output, done, finished};

const NAME: &str = "locks.test";

async fn resolver(delay_ms: u32, addresses: &str) -> Dns {
    Dns::for_name(NAME, delay_ms, addresses).await
}

fn lockctl(dns: &Dns, service: &Deployment, options: &str, args: &[&str]) -> Command {
    dns.lockctl(&service.url_for(Access { host: NAME, options: options.into(), ..service.access.clone() }), args)
}

async fn assert_runs(dns: &Dns, service: &Deployment, options: &str) {
    assert_ran(&done(&mut lockctl(dns, service, options, &["run", "-n", "a", "echo", "ran"])).await);
}

/// Listens on the ports of the service at another address, and never accepts.
async fn listen(service: &Deployment, ip: &str) -> Vec<TcpListener> {
    let mut listeners = Vec::new();
    for relay in service.relays.iter() {
        listeners.push(TcpListener::bind((ip, relay.address().port())).await.unwrap());
    }
    listeners
}

/// Forwards the ports of the service at another address to `targets`, until the result is dropped.
async fn forward(service: &Deployment, ip: &str, targets: &Deployment) -> JoinSet<()> {
    let mut tasks = JoinSet::new();
    for (listener, target) in listen(service, ip).await.into_iter().zip(targets.relays.iter().map(Relay::address)) {
        tasks.spawn(service::forward(listener, target, Duration::ZERO));
    }
    tasks
}

pub(crate) async fn a_slow_lookup_fits_the_default_timeouts(kind: Kind) {
    let certificate = Certificate::for_names(&format!("DNS:{NAME}")).await;
    let ca = format!("ca={}", certificate.path());
    let (plain, secure) = tokio::join!(Deployment::relayed(kind), Deployment::with_tls(kind, &certificate));
    // A JVM's first TLS handshake can use up the rest of the timeout on a busy machine.
    assert_runs(&resolver(0, "127.0.0.1").await, &secure, &format!("{ca}&connect_timeout=60s")).await;
    let dns = resolver(5100, "127.0.0.1").await;
    // Unlike `run`, this has no check that connects beforehand.
    let mut list = lockctl(&dns, &plain, "", &["list"]);
    let ((), (), listed) =
        tokio::join!(assert_runs(&dns, &plain, ""), assert_runs(&dns, &secure, &ca), done(&mut list));
    assert_eq!(listed.status, Some(0), "{listed:?}");
}

pub(crate) async fn a_lost_query_is_repeated(kind: Kind) {
    let service = Deployment::relayed(kind).await;
    let dns = resolver(0, "127.0.0.1").await;
    assert_ran(&done(lockctl(&dns, &service, "", &["run", "-n", "a", "echo", "ran"]).env("TEST_DNS_LOSS", "")).await);
}

pub(crate) async fn a_bad_address_is_skipped(kind: Kind) {
    let service = Deployment::relayed(kind).await;
    let _unresponsive = listen(&service, "127.0.0.2").await;
    // Nothing listens at the second address.
    let dns = resolver(0, "127.0.0.2 127.0.0.3 127.0.0.1").await;
    assert_runs(&dns, &service, "").await;
}

pub(crate) async fn a_proxy_may_drop_the_probe_of_an_address() {
    let service = Deployment::relayed(Kind::S3).await;
    let drop_probe =
        |request: &mut interceptor::Request| if request.method() == "OPTIONS" { Some(String::new()) } else { None };
    let (proxy, _) = interceptor::start(service.addresses()[0], drop_probe).await;
    service.relays[0].point_to(proxy);
    assert_runs(&resolver(0, "127.0.0.2 127.0.0.1").await, &service, "").await;
}

pub(crate) async fn a_bad_address_is_skipped_with_tls(kind: Kind) {
    let names = format!("DNS:{NAME}");
    let (trusted, untrusted) = tokio::join!(Certificate::for_names(&names), Certificate::for_names(&names));
    let (service, other) = tokio::join!(Deployment::with_tls(kind, &trusted), Deployment::with_tls(kind, &untrusted));
    let _wrong_certificate = forward(&service, "127.0.0.2", &other).await;
    let _unresponsive = listen(&service, "127.0.0.3").await;
    let dns = resolver(0, "127.0.0.2 127.0.0.3 127.0.0.1").await;
    assert_runs(&dns, &service, &format!("ca={}", trusted.path())).await;
}

pub(crate) async fn a_holder_follows_a_change_of_address(kind: Kind) {
    let service = Deployment::relayed(kind).await;
    let old_address = forward(&service, "127.0.0.2", &service).await;
    let dns = resolver(0, "127.0.0.2").await;
    let holder = hold(&dns, &service, "").await;
    dns.set(0, "127.0.0.1");
    drop(old_address);
    assert_outlives_its_ttl(holder).await;
}

async fn hold(dns: &Dns, service: &Deployment, options: &str) -> Child {
    let mut holder = lockctl(dns, service, options, &["run", "--ttl", "5s", "a", "-c", "echo held; cat"]);
    let mut holder = holder.stdin(Stdio::piped()).spawn().unwrap();
    Output::of(&mut holder).line().await;
    holder
}

async fn assert_outlives_its_ttl(mut holder: Child) {
    sleep(Duration::from_secs(5)).await;
    drop(holder.stdin.take());
    let done = finished(holder).await;
    assert_eq!((done.status, done.stderr.as_str()), (Some(0), ""));
}

fn send_to_redis(service: &Deployment, command: &str) {
    let mut redis = redis::Client::open(format!("redis://{}", service.addresses()[0])).unwrap();
    redis::Cmd::new().arg(Vec::from_iter(command.split(' '))).exec(&mut redis).unwrap();
}

pub(crate) async fn a_replica_is_skipped_and_a_second_primary_reported() {
    let (service, other) = tokio::join!(Deployment::relayed(Kind::Redis), Deployment::relayed(Kind::Redis));
    let _other = forward(&service, "127.0.0.2", &other).await;
    let _same = forward(&service, "127.0.0.3", &service).await;
    let dns = resolver(0, "127.0.0.2 127.0.0.1 127.0.0.3").await;
    let doctor = async || done(&mut lockctl(&dns, &service, "", &["doctor"])).await;
    let found = doctor().await;
    assert!(found.status == Some(1) && found.stdout.contains("different primaries"), "{found:?}");

    send_to_redis(&other, &format!("REPLICAOF 127.0.0.1 {}", service.addresses()[0].port()));
    assert_runs(&dns, &service, "").await;
    assert_eq!(doctor().await.status, Some(0));
    // Without a primary, the replica cannot prove that a lock is free.
    dns.set(0, "127.0.0.2 127.0.0.4");
    let inspected = done(&mut lockctl(&dns, &service, "", &["inspect", "a"])).await;
    let is_explained = ["replica", "LOADING"].iter().any(|reason| inspected.stderr.contains(reason));
    assert!(inspected.status == Some(69) && is_explained, "{inspected:?}");
}

pub(crate) async fn a_rotation_does_not_wait_for_a_bad_address() {
    let service = Deployment::relayed(Kind::Redis).await;
    let file = service.servers()[0].directory().join("password");
    fs::write(&file, "first").unwrap();
    send_to_redis(&service, "CONFIG SET requirepass first");
    let _unresponsive = listen(&service, "127.0.0.2").await;
    let dns = resolver(0, "127.0.0.2 127.0.0.1").await;
    let options = format!("password_file={}", file.display());
    let holder = hold(&dns, &service, &options).await;
    fs::write(&file, "second").unwrap();
    service.each_relay(Relay::reset);
    assert_outlives_its_ttl(holder).await;
}
