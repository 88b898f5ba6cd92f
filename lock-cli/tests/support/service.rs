//! A lock service of any network backend, behind relays.
use std::fs;
use std::net::SocketAddr;
use std::time::Duration;

use lock_config::LockConfig;
use lock_core::LockClient;
use lock_lab::{Direction, Flow, Port, Relay, Server, Setup, etcd, postgres, redis, wait_for_tls, zookeeper};
use serde_json::Value;
use tempfile::TempDir;
use tokio::io::copy_bidirectional;
use tokio::net::{TcpListener, TcpStream};
use tokio::process::Command;
use tokio::task::JoinSet;
use tokio::time::sleep;

use super::deployment::Kind;
use super::{Done, Locks, done};

/// A key and its self-signed certificate, made by the `openssl` program.
pub(crate) struct Certificate(TempDir);

impl Certificate {
    /// Runs `openssl req -x509`, which by default marks the certificate as an authority.
    pub(crate) async fn self_signed(extensions: &[&str]) -> Self {
        let certificate = Self(TempDir::new().unwrap());
        let mut openssl = Command::new("openssl");
        openssl.args("req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=other".split(' '));
        openssl.args(["-keyout", &certificate.key(), "-out", &certificate.path()]);
        let output = openssl.args(extensions.iter().flat_map(|text| ["-addext", text])).output().await.unwrap();
        assert!(output.status.success(), "{output:?}");
        certificate
    }

    /// Returns one that every backend accepts, for these alternative names.
    pub(crate) async fn for_names(names: &str) -> Self {
        Self::self_signed(&["basicConstraints=critical,CA:FALSE", &format!("subjectAltName={names}")]).await
    }

    pub(crate) fn path(&self) -> String {
        self.0.path().join("cert.pem").display().to_string()
    }

    pub(crate) fn key(&self) -> String {
        self.0.path().join("key.pem").display().to_string()
    }
}

/// How the servers are secured.
#[derive(Clone, Copy)]
pub(crate) enum Security<'a> {
    Open,
    Tls(&'a Certificate),
    /// The certificate is also the only one that clients may present.
    MutualTls(&'a Certificate),
}

pub(crate) struct Service {
    pub(crate) kind: Kind,
    pub(crate) servers: Vec<Server>,
    pub(crate) relays: Vec<Relay>,
    has_tls: bool,
}

impl Service {
    pub(crate) async fn start(kind: Kind) -> Self {
        Self::start_with(kind, Security::Open, |setup| setup).await
    }

    pub(crate) async fn with_tls(kind: Kind, certificate: &Certificate) -> Self {
        Self::start_with(kind, Security::Tls(certificate), |setup| setup).await
    }

    pub(crate) async fn start_with(kind: Kind, security: Security<'_>, change: impl Fn(Setup) -> Setup) -> Self {
        let has_tls = !matches!(security, Security::Open);
        let mut service = Self { kind, servers: Vec::new(), relays: Vec::new(), has_tls };
        for _ in 0..if matches!(kind, Kind::Redlock) { 3 } else { 1 } {
            let secure = Port::reserve().unwrap();
            let started = Server::start_together(|ports| [change(setup(kind, ports, &secure, security))]);
            let [server] = started.await.unwrap();
            if has_tls && matches!(kind, Kind::ZooKeeper) {
                wait_for_tls(secure.address()).await;
            }
            let target = if has_tls && !matches!(kind, Kind::Postgres) { secure.address() } else { server.address() };
            service.relays.push(Relay::to(target).await.unwrap());
            service.servers.push(server);
        }
        service
    }

    /// Returns the URL for the relays under the name `host`.
    pub(crate) fn url_at(&self, userinfo: &str, host: &str, options: &str) -> String {
        let hosts = Vec::from_iter(self.relays.iter().map(|relay| format!("{host}:{}", relay.address().port())));
        self.kind.url(self.has_tls, userinfo, &hosts) + options
    }

    pub(crate) fn url(&self, options: &str) -> String {
        self.url_at("", "127.0.0.1", options)
    }

    /// Runs `lockctl run` with `flags`, and a command that prints "ran".
    pub(crate) async fn run(&self, options: &str, flags: &[&str]) -> Done {
        done(&mut Locks::at(self.url(options)).run("a", flags, "echo ran")).await
    }

    /// Connects with the configuration fields in `fields`.
    pub(crate) async fn connect(&self, mut fields: Value) -> LockClient {
        fields["url"] = self.url("").into();
        serde_json::from_value::<LockConfig>(fields).unwrap().connect().await.unwrap()
    }

    pub(crate) fn each_relay(&self, change: impl Fn(&Relay)) {
        self.relays.iter().for_each(change);
    }

    pub(crate) fn set_round_trip(&self, time: Duration) {
        for direction in [Direction::ToServer, Direction::ToClient] {
            self.each_relay(|relay| relay.set(direction, Flow::Delay(time / 2)));
        }
    }
}

/// Forwards each connection to `target`, after holding it for `delay`.
pub(crate) async fn forward(listener: TcpListener, target: SocketAddr, delay: Duration) {
    let mut connections = JoinSet::new();
    while let Ok((mut client, _)) = listener.accept().await {
        connections.spawn(async move {
            sleep(delay).await;
            copy_bidirectional(&mut client, &mut TcpStream::connect(target).await?).await
        });
    }
}

#[track_caller]
pub(crate) fn assert_ran(done: &Done) {
    assert_eq!((done.status, done.stdout.as_str()), (Some(0), "ran\n"), "{done:?}");
}

#[track_caller]
pub(crate) fn assert_failed(done: &Done, status: i32, message: &str) {
    assert!(done.status == Some(status) && done.stderr.contains(message), "expected {status}, {message:?}: {done:?}");
}

fn setup(kind: Kind, [client, peer, election]: [Port; 3], secure: &Port, security: Security<'_>) -> Setup {
    let plain = client.address();
    let setup = match kind {
        Kind::Redis | Kind::Redlock => redis(client),
        Kind::Etcd => etcd([client], [peer]).into_iter().next().unwrap(),
        Kind::ZooKeeper => zookeeper([client], [peer], [election]).into_iter().next().unwrap(),
        Kind::Postgres => postgres(client),
        _ => unreachable!("{kind:?} has no setup behind a relay"),
    };
    let (Security::Tls(certificate) | Security::MutualTls(certificate)) = security else { return setup };
    let is_mutual = matches!(security, Security::MutualTls(_));
    let setup = setup.with_port(secure.clone());
    let path = certificate.path();
    let key = certificate.key();
    let port = secure.number().to_string();
    match kind {
        Kind::Etcd => setup
            .with_args(["--listen-client-urls", &format!("http://{plain},https://{}", secure.address())])
            .with_args(["--cert-file", &path, "--key-file", &key])
            .with_args(["--client-cert-auth", "--trusted-ca-file", &path].into_iter().filter(|_| is_mutual)),
        Kind::ZooKeeper => {
            let lines = format!(
                "serverCnxnFactory=org.apache.zookeeper.server.NettyServerCnxnFactory\nsecureClientPort={port}\n\
                 secureClientPortAddress=127.0.0.1\nssl.keyStore.location=store.pem\nssl.trustStore.location={path}\n\
                 ssl.clientAuth={}\n",
                if is_mutual { "need" } else { "none" },
            );
            let store = fs::read_to_string(key).unwrap() + &fs::read_to_string(path).unwrap();
            setup.with_file("zoo.cfg", lines).with_file("store.pem", store)
        }
        Kind::Postgres => {
            let client_certificate = if is_mutual { "clientcert=verify-ca" } else { "" };
            setup
                .with_file("server.crt", fs::read_to_string(path).unwrap())
                .with_file("server.key", fs::read_to_string(key).unwrap())
                .with_file(
                    "tls.conf",
                    format!("hostssl all all all trust {client_certificate}\nhost all all all trust"),
                )
                .with_args(["--ssl=on", "--ssl-cert-file=../server.crt", "--ssl-key-file=../server.key"])
                .with_args(
                    ["--hba-file=tls.conf"].into_iter().chain(is_mutual.then_some("--ssl-ca-file=../server.crt")),
                )
        }
        _ => setup.with_args(["--tls-port", &port, "--tls-cert-file", &path, "--tls-key-file", &key]).with_args([
            "--tls-ca-cert-file",
            &path,
            "--tls-auth-clients",
            if is_mutual { "yes" } else { "no" },
        ]),
    }
}
