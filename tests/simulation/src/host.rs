//! The hosts, their clients, and the services that they connect to.
use std::cell::{Cell, RefCell};
use std::sync::Arc;
use std::time::Duration;

use lock_core::unstable::migration::Migration;
use lock_core::{Clock, LockClient, LockClientBuilder};
use tokio::runtime::Handle;

use crate::ledger::ClientRecord;
use crate::observed_backend::ObservedBackend;
use crate::orderly_checks;
use crate::random::up_to;
use crate::safety;
use crate::scenario::{NEW_SERVICE, OLD_SERVICE};
use crate::services::{Network, Service};
use crate::world::World;

/// The configuration of a new client.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Config {
    One { service: usize, token_offset: u64 },
    Migrating,
}

/// A client, with its number in the ledger.
#[derive(Clone)]
pub(crate) struct Client {
    pub(crate) number: usize,
    pub(crate) host: usize,
    pub(crate) locks: LockClient,
    pub(crate) clock: Clock,
}

pub(crate) struct Hosts {
    pub(crate) world: Arc<World>,
    pub(crate) services: Vec<Service>,
    pub(crate) config: Cell<Config>,
    /// The clock of each host. The last clock is an extra one, for the operator who performs a migration.
    clocks: Vec<Clock>,
    /// All clients, in order of creation. A host's current client is the last one that belongs to it.
    pub(crate) clients: RefCell<Vec<Client>>,
}

impl Hosts {
    pub(crate) fn new(world: &Arc<World>) -> Self {
        let mut rng = world.fork_rng();
        let mut clocks = Vec::new();
        for _ in 0..=world.scenario.hosts {
            let clock = Clock::tokio();
            clock.jump(up_to(&mut rng, Duration::from_secs(1)));
            clocks.push(clock);
        }
        let is_migrating = world.scenario.is_migration() && rng.bool();
        let hosts = Self {
            world: Arc::clone(world),
            services: (0..world.scenario.services.len()).map(|index| Service::new(world, index)).collect(),
            config: Cell::new(if is_migrating {
                Config::Migrating
            } else {
                Config::One { service: 0, token_offset: 0 }
            }),
            clocks,
            clients: RefCell::default(),
        };
        for host in 0..world.scenario.hosts {
            hosts.connect(host);
        }
        hosts
    }

    pub(crate) fn client(&self, host: usize) -> Client {
        let clients = self.clients.borrow();
        clients.iter().rfind(|client| client.host == host).expect("each host has a client").clone()
    }

    /// Replaces the client of `host`, and closes the old one.
    pub(crate) async fn restart(&self, host: usize, deadline: Duration) {
        let world = &self.world;
        let old = self.client(host);
        let started_at = world.now();
        self.connect(host);
        world.log(&[], format_args!("host {host}: closes its client, and continues with {:?}", self.config.get()));
        world.ledger().clients[old.number].closed_at = Some(started_at);
        let unreleased = old.locks.close(deadline).await;
        world.log(&[], format_args!("host {host}: close reports {unreleased:?}"));
        safety::check_closed(world, old.number, &unreleased);
        if world.now() > started_at + deadline && !world.was_paused_since(started_at) {
            world.fail(None, format!("close on host {host} has exceeded its deadline of {deadline:?}"));
        }
    }

    /// Replaces the client of `host`, and drains the old one: first with `deadline`, and then without a limit.
    pub(crate) async fn roll_out(&self, host: usize, deadline: Duration) {
        let world = &self.world;
        let old = self.client(host);
        let started_at = world.now();
        self.connect(host);
        world.log(&[], format_args!("host {host}: drains its client, and continues with {:?}", self.config.get()));
        world.ledger().clients[old.number].drained_at = Some(started_at);
        world.ledger().clients[old.number].is_draining = true;
        let unreleased = old.locks.drain(deadline).await;
        world.log(&[], format_args!("host {host}: drain reports {unreleased:?}"));
        safety::check_reported(world, old.number, &unreleased);
        if world.now() > started_at + deadline && !world.was_paused_since(started_at) {
            world.fail(None, format!("drain on host {host} has exceeded its deadline of {deadline:?}"));
        }
        let unreleased = old.locks.drain(Duration::MAX).await;
        world.ledger().clients[old.number].is_draining = false;
        safety::check_closed(world, old.number, &unreleased);
    }

    /// Ends the process of `host` as the return from `main` does, and starts a new one.
    pub(crate) async fn exit(&self, host: usize) {
        let world = &self.world;
        let old = self.client(host);
        self.connect(host);
        world.log(&[], format_args!("host {host}: exits"));
        world.ledger().clients[old.number].closed_at = Some(world.now());
        tokio::spawn(old.locks.prepare_exit()).await.expect("the task is not aborted");
        world.ledger().clients[old.number].has_exited = true;
        world.log(&[], format_args!("host {host}: has exited"));
        orderly_checks::check_exited(world, old.number);
        // This only ends the client's tasks.
        old.locks.close(Duration::ZERO).await;
    }

    pub(crate) fn suspend(&self, length: Duration) {
        self.clocks.iter().for_each(|clock| clock.jump(length));
        self.world.suspend(length);
    }

    pub(crate) fn open_migration(&self) -> Migration {
        let operator_host = self.world.scenario.hosts;
        let client = self.register(operator_host);
        Migration::new([OLD_SERVICE, NEW_SERVICE].map(|service| self.builder(client, service)), "memory", 0)
            .expect("the name is valid")
    }

    fn connect(&self, host: usize) {
        let number = self.register(host);
        let mut builder = match self.config.get() {
            Config::One { service, token_offset } => self.builder(number, service).token_offset(token_offset),
            Config::Migrating => {
                Migration::builder([OLD_SERVICE, NEW_SERVICE].map(|service| self.builder(number, service)), "memory", 0)
                    .expect("both services have watermarks")
            }
        };
        if let Some(delay) = self.world.scenario.takeover_delays.get(host) {
            builder = builder.takeover_delay(*delay).expect("the delay is at least the TTL");
        }
        let client = Client { number, host, locks: builder.build(), clock: self.clocks[host].clone() };
        self.clients.borrow_mut().push(client);
    }

    /// Adds a client on `host` to the ledger, and returns the client's number.
    fn register(&self, host: usize) -> usize {
        let clients = &mut self.world.ledger().clients;
        clients.push(ClientRecord { host, ..ClientRecord::default() });
        clients.len() - 1
    }

    fn builder(&self, client: usize, service: usize) -> LockClientBuilder {
        let host = self.world.ledger().clients[client].host;
        let network = Arc::new(Network::new(&self.world, client, host, service));
        let service = self.services[service].clone();
        let backend = service.connect(Arc::clone(&network));
        LockClient::builder(ObservedBackend { network, service, backend })
            .clock(self.clocks[host].clone())
            .on_runtime(Handle::current())
            .op_timeout(self.world.scenario.op_timeout)
            .ttl(self.world.scenario.ttl)
    }
}
