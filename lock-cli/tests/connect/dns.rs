//! Host names that resolve slowly, to several addresses, or to a new one. All addresses are on the loopback interface.
use std::fs;
use std::process::Stdio;
use std::time::Duration;

use lock_lab::Relay;
use tempfile::TempDir;
use tokio::io::copy_bidirectional;
use tokio::net::{TcpListener, TcpStream};
use tokio::process::Command;
use tokio::task::JoinSet;
use tokio::time::sleep;

use crate::deployment::Kind;
use crate::service::{Certificate, Service, assert_ran};
use crate::support::{Locks, Output, done, finished};

const NAME: &str = "locks.test";

/// A replacement for the system's resolver.
struct Dns(TempDir);

impl Dns {
    async fn new(delay_ms: u32, addresses: &str) -> Self {
        let dns = Self(TempDir::new().unwrap());
        fs::write(dns.0.path().join("resolver.c"), include_str!("resolver.c")).unwrap();
        let mut cc = Command::new("cc");
        cc.args("-Wall -Werror -shared -fPIC resolver.c -o resolver.so -ldl".split(' ')).current_dir(dns.0.path());
        assert!(cc.status().await.unwrap().success());
        dns.set(delay_ms, addresses);
        dns
    }

    fn set(&self, delay_ms: u32, addresses: &str) {
        fs::write(self.0.path().join("records"), format!("{delay_ms} {addresses}")).unwrap();
    }

    fn lockctl(&self, service: &Service, options: &str, args: &[&str]) -> Command {
        let mut lockctl = Locks::at(service.url_at("", NAME, options)).lockctl(args);
        lockctl.env("LD_PRELOAD", self.0.path().join("resolver.so")).env("TEST_DNS", self.0.path().join("records"));
        lockctl
    }

    async fn assert_runs(&self, service: &Service, options: &str) {
        assert_ran(&done(&mut self.lockctl(service, options, &["run", "-n", "a", "echo", "ran"])).await);
    }
}

/// Listens on the ports of the service at another address, and never accepts.
async fn listen(service: &Service, ip: &str) -> Vec<TcpListener> {
    let mut listeners = Vec::new();
    for relay in &service.relays {
        listeners.push(TcpListener::bind((ip, relay.address().port())).await.unwrap());
    }
    listeners
}

/// Forwards the ports of the service at another address to `targets`, until the result is dropped.
async fn forward(service: &Service, ip: &str, targets: &Service) -> JoinSet<()> {
    let mut tasks = JoinSet::new();
    for (listener, target) in listen(service, ip).await.into_iter().zip(targets.relays.iter().map(Relay::address)) {
        tasks.spawn(async move {
            let mut connections = JoinSet::new();
            while let Ok((mut client, _)) = listener.accept().await {
                connections.spawn(async move {
                    copy_bidirectional(&mut client, &mut TcpStream::connect(target).await?).await
                });
            }
        });
    }
    tasks
}

pub(crate) async fn a_slow_lookup_fits_the_default_timeouts(kind: Kind) {
    let certificate = Certificate::for_names(&format!("DNS:{NAME}")).await;
    let ca = format!("?ca={}", certificate.path());
    let (plain, secure) = tokio::join!(Service::start(kind), Service::with_tls(kind, &certificate));
    let dns = Dns::new(5100, "127.0.0.1").await;
    // Unlike `run`, this has no check that connects beforehand.
    let mut list = dns.lockctl(&plain, "", &["list"]);
    let ((), (), listed) = tokio::join!(dns.assert_runs(&plain, ""), dns.assert_runs(&secure, &ca), done(&mut list));
    assert_eq!(listed.status, Some(0), "{listed:?}");
}

pub(crate) async fn a_bad_address_is_skipped(kind: Kind) {
    let service = Service::start(kind).await;
    let _unresponsive = listen(&service, "127.0.0.2").await;
    // Nothing listens at the second address.
    let dns = Dns::new(0, "127.0.0.2 127.0.0.3 127.0.0.1").await;
    dns.assert_runs(&service, "").await;
}

pub(crate) async fn a_bad_address_is_skipped_with_tls(kind: Kind) {
    let names = format!("DNS:{NAME}");
    let (trusted, untrusted) = tokio::join!(Certificate::for_names(&names), Certificate::for_names(&names));
    let (service, other) = tokio::join!(Service::with_tls(kind, &trusted), Service::with_tls(kind, &untrusted));
    let _wrong_certificate = forward(&service, "127.0.0.2", &other).await;
    let _unresponsive = listen(&service, "127.0.0.3").await;
    let dns = Dns::new(0, "127.0.0.2 127.0.0.3 127.0.0.1").await;
    dns.assert_runs(&service, &format!("?ca={}", trusted.path())).await;
}

pub(crate) async fn a_holder_follows_a_change_of_address(kind: Kind) {
    let service = Service::start(kind).await;
    let old_address = forward(&service, "127.0.0.2", &service).await;
    let dns = Dns::new(0, "127.0.0.2").await;
    let mut holder = dns.lockctl(&service, "", &["run", "--ttl", "5s", "a", "-c", "echo held; cat"]);
    let mut holder = holder.stdin(Stdio::piped()).spawn().unwrap();
    Output::of(&mut holder).line().await;
    dns.set(0, "127.0.0.1");
    drop(old_address);
    sleep(Duration::from_secs(5)).await;
    drop(holder.stdin.take());
    let done = finished(holder).await;
    assert_eq!((done.status, done.stderr.as_str()), (Some(0), ""));
}
