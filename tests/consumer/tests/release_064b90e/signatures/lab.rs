//! lock-lab.
use std::ffi::OsString;
use std::fmt::{Debug, Display};
use std::io;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::{ExitCode, ExitStatus};
use std::time::Duration;

use lock_conformance::Network;
use lock_core::{Backend, Claim, Error, Finding, Grant};
use lock_lab::{
    Counts, Data, Direction, Flow, Port, Probe, Program, Relay, Said, Server, ServerError, Setup, Test, Traffic,
};
use static_assertions::assert_impl_all;

use super::{is, send};

const _: Duration = lock_lab::PATIENCE;
const _: Duration = lock_lab::USUAL_TTL;

async fn acquires(backend: &dyn Backend, claim: &mut Claim) -> Grant {
    send(lock_lab::acquires(backend, claim)).await
}

async fn is_refused(backend: &dyn Backend, claim: &mut Claim) {
    send(lock_lab::is_refused(backend, claim)).await
}

const _: fn(Vec<Finding>) -> Option<Error> = lock_lab::refusal;

fn soon<T>(what: impl Future<Output = T>) -> impl Future<Output = T> {
    lock_lab::soon(what)
}

const _: fn(&Path) -> io::Result<()> = lock_lab::write_certificates;

assert_impl_all!(Counts: Copy, Debug, Default, Eq, Send, Sync, Unpin);
const _: fn(Counts) -> u64 = |value| value.connections;
const _: fn(Counts) -> u64 = |value| value.open;
const _: fn(Counts) -> Traffic = |value| value.to_server;
const _: fn(Counts) -> Traffic = |value| value.to_client;
const _: fn(Counts) = |Counts { connections: _, open: _, to_server: _, to_client: _ }| ();

assert_impl_all!(Traffic: Copy, Debug, Default, Eq, Send, Sync, Unpin);
const _: fn(Traffic) -> u64 = |value| value.bytes;
const _: fn(Traffic) -> u64 = |value| value.chunks;
const _: fn(Traffic) -> u64 = |value| value.delivered;
const _: fn(Traffic) -> u64 = |value| value.swallowed;
const _: fn(Traffic) = |Traffic { bytes: _, chunks: _, delivered: _, swallowed: _ }| ();
const _: fn(&Counts, Direction) -> &Traffic = Counts::traffic;
const _: Program = lock_lab::ETCD;

fn etcd<const SERVERS: usize>(clients: [Port; SERVERS], peers: [Port; SERVERS]) -> [Setup; SERVERS] {
    lock_lab::etcd(clients, peers)
}

assert_impl_all!(Direction: Copy, Debug, Eq, Send, Sync, Unpin);
const _: fn(Direction) = |value| match value {
    Direction::ToServer | Direction::ToClient => (),
};

assert_impl_all!(Flow: Copy, Debug, Default, Eq, Send, Sync, Unpin);
const _: fn(Flow) = |value| match value {
    Flow::Delay(field) => is::<Duration>(field),
    Flow::Pass | Flow::Swallow | Flow::Hold => (),
};

fn link(target: SocketAddr) -> (SocketAddr, impl Fn(Network) + Send + Sync + 'static) {
    lock_lab::link(target)
}

assert_impl_all!(Port: Clone, Debug, Send, Sync, Unpin);
const _: fn() -> io::Result<Port> = Port::reserve;
const _: fn(&Port) -> u16 = Port::number;
const _: fn(&Port) -> SocketAddr = Port::address;

assert_impl_all!(Probe: Clone, Debug, Send, Sync, Unpin);

fn probe_new(request: impl Into<String>, answer: impl Into<String>) -> Probe {
    Probe::new(request, answer)
}

async fn probe_succeeds(this: &Probe, address: SocketAddr) -> bool {
    send(Probe::succeeds(this, address)).await
}

assert_impl_all!(Program: Copy, Debug, Eq, Send, Sync, Unpin);
const _: fn(Program) -> &'static str = |value| value.name;
const _: fn(Program) -> &'static str = |value| value.package;
const _: fn(Program) = |Program { name: _, package: _ }| ();
const _: fn(&Program) -> Result<PathBuf, ServerError> = Program::find;
const _: fn(&Program) -> Option<String> = Program::reason_to_skip;

fn python_package(package: &str, version: &str, place: impl AsRef<Path>) -> Result<PathBuf, String> {
    lock_lab::python_package(package, version, place)
}

const _: Program = lock_lab::REDIS;
const _: [&str; 4] = lock_lab::REDIS_DURABLE;
const _: fn(Port) -> Setup = lock_lab::redis;

assert_impl_all!(Relay: Debug, Send, Sync, Unpin);

async fn relay_to(target: SocketAddr) -> io::Result<Relay> {
    send(Relay::to(target)).await
}

const _: fn(&Relay) -> SocketAddr = Relay::address;
const _: fn(&Relay, SocketAddr) = Relay::point_to;
const _: fn(&Relay, Direction, Flow) = Relay::set;
const _: fn(&Relay) = Relay::black_hole;
const _: fn(&Relay) = Relay::reset;
const _: fn(&Relay) = Relay::forget;
const _: fn(&Relay) = Relay::refuse;
const _: fn(&Relay, usize) = Relay::cut_reply_after;
const _: fn(&Relay) = Relay::heal;
const _: fn(&Relay) -> Counts = Relay::counts;

async fn relay_until(this: &Relay, holds: impl FnMut(&Counts) -> bool) -> Counts {
    Relay::until(this, holds).await
}

assert_impl_all!(Server: Debug, Send, Sync, Unpin);

assert_impl_all!(Data: Copy, Debug, Eq, Send, Sync, Unpin);
const _: fn(Data) = |value| match value {
    Data::Kept | Data::Lost => (),
};

async fn server_start(describe: impl Fn(Port) -> Setup) -> Result<Server, ServerError> {
    Server::start(describe).await
}

async fn server_start_together<const PORTS: usize, const SERVERS: usize>(
    describe: impl Fn([Port; PORTS]) -> [Setup; SERVERS],
) -> Result<[Server; SERVERS], ServerError> {
    Server::start_together(describe).await
}

const _: fn(&Server) -> SocketAddr = Server::address;
const _: fn(&Server) -> PathBuf = Server::directory;
const _: fn(&Server) -> u32 = Server::process_id;
const _: fn(&Server) -> Result<String, ServerError> = Server::output;
const _: fn(&Server) -> Result<(), ServerError> = Server::stop;
const _: fn(&Server) -> Result<(), ServerError> = Server::continue_;
const _: fn(&Server) -> Result<(), ServerError> = Server::kill;

async fn server_restart(this: &Server, data: Data) -> Result<(), ServerError> {
    send(Server::restart(this, data)).await
}

assert_impl_all!(ServerError: Debug, Send, Sync, Unpin, std::error::Error);
const _: fn(ServerError) = |value| match value {
    ServerError::Missing { program, package } => is::<(&'static str, &'static str)>((program, package)),
    ServerError::PortTaken { program, port } => is::<(&'static str, u16)>((program, port)),
    ServerError::Ended { program, status, said } => is::<(&'static str, ExitStatus, Said)>((program, status, said)),
    ServerError::NotReady { program, port, listens, patience, said } => {
        is::<(&'static str, u16, bool, Duration, Said)>((program, port, listens, patience, said))
    }
    ServerError::NotRunning { program } => is::<&'static str>(program),
    ServerError::System { program, task, source } => {
        is::<(&'static str, &'static str, io::Error)>((program, task, source))
    }
};

assert_impl_all!(Said: Debug, Display, Send, Sync, Unpin);

assert_impl_all!(Setup: Clone, Debug, Send, Sync, Unpin);
const _: fn(Program, Port) -> Setup = Setup::new;

fn setup_with_args<A: Into<OsString>>(this: Setup, args: impl IntoIterator<Item = A>) -> Setup {
    Setup::with_args(this, args)
}

fn setup_with_env(this: Setup, name: impl Into<OsString>, value: impl Into<OsString>) -> Setup {
    Setup::with_env(this, name, value)
}

fn setup_with_file(this: Setup, path: impl Into<PathBuf>, content: impl Into<String>) -> Setup {
    Setup::with_file(this, path, content)
}

const _: fn(Setup, Port) -> Setup = Setup::with_port;
const _: fn(Setup, Probe) -> Setup = Setup::with_probe;
const _: fn(Setup, Duration) -> Setup = Setup::with_patience;

fn run_tests(program: Program, tests: impl IntoIterator<Item = (&'static str, Test)>) -> ExitCode {
    lock_lab::run_tests(program, tests)
}

fn run_tests_with(tests: impl IntoIterator<Item = (Option<Program>, (&'static str, Test))>) -> ExitCode {
    lock_lab::run_tests_with(tests)
}

const _: Program = lock_lab::ZOOKEEPER;

fn zookeeper<const SERVERS: usize>(
    clients: [Port; SERVERS],
    peers: [Port; SERVERS],
    elections: [Port; SERVERS],
) -> [Setup; SERVERS] {
    lock_lab::zookeeper(clients, peers, elections)
}
