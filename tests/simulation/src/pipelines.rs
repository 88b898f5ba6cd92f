//! The workload of the family `Tickets`, and its checks. Tasks on all hosts acquire a lock and detach it, or resume a
//! recent ticket, which another task may be using or may have released.
use std::cell::RefCell;
use std::pin::pin;
use std::rc::Rc;
use std::sync::{Arc, Weak};
use std::time::Duration;

use fastrand::Rng;
use lock_core::{ErrorKind, FencingToken, Lease, LockGuard, OwnerId, Result, Ticket};
use tokio::task::spawn_local;
use tokio::time::sleep;

use crate::host::Hosts;
use crate::plan::Plan;
use crate::random::{chance, pick, skewed};
use crate::safety;
use crate::workload::interrupt;
use crate::world::{World, check};

/// What the tasks of a run pass to each other.
#[derive(Default)]
pub(crate) struct Pipelines {
    tickets: RefCell<Vec<Issued>>,
    leases: RefCell<Vec<Weak<Lease>>>,
}

#[derive(Clone)]
struct Issued {
    ticket: Ticket,
    name: &'static str,
    owner: OwnerId,
    token: FencingToken,
    /// The ticket does not expire before this time.
    valid_until: Duration,
}

/// Runs `count` steps on `host`, one after another.
pub(crate) async fn run_task(hosts: Rc<Hosts>, pipelines: Rc<Pipelines>, host: usize, count: usize) {
    let world = &hosts.world;
    let mut rng = world.fork_rng();
    for _ in 0..count {
        sleep(skewed(&mut rng, world.scenario.ttl)).await;
        let plan = Plan::new(&world.scenario, host, &mut rng);
        let step = Step { hosts: &hosts, pipelines: &pipelines, host, plan: &plan };
        let result = interrupt(plan.interruption, pin!(step.run(rng.fork()))).await;
        let outcome = result.map(|result| result.map_err(|error| error.kind()));
        world.log(&plan.names, format_args!("host {host}: its step ends with {outcome:?}"));
    }
}

struct Step<'a> {
    hosts: &'a Hosts,
    pipelines: &'a Pipelines,
    host: usize,
    plan: &'a Plan,
}

impl Step<'_> {
    async fn run(&self, mut rng: Rng) -> Result<()> {
        let Self { plan, host, .. } = *self;
        let world = &self.hosts.world;
        let age = pick(&mut rng, &[0, 0, 0, 1]);
        let recent = self.pipelines.tickets.borrow().iter().rev().nth(age).cloned();
        let issued = if chance(&mut rng, 60) { recent } else { None };
        let name = issued.as_ref().map_or(plan.name(), |issued| issued.name);

        let mut lock = self.hosts.client(host).locks.lock(name).ttl(plan.ttl).wait(plan.wait.limit());
        lock = lock.auto_extend(plan.auto_extend).min_hold(plan.min_hold);
        if let Some(max_hold) = plan.max_hold {
            lock = lock.max_hold(max_hold);
        }
        let action = if issued.is_some() { "resumes" } else { "acquires" };
        world.log(&[name], format_args!("host {host}: {action} {name}: {plan}"));
        let guard = match &issued {
            Some(issued) => self.check_resumption(issued, lock.resume(&issued.ticket).await)?,
            None => lock.await?,
        };
        self.receive(&guard);
        sleep(plan.work / 2).await;
        match rng.u8(..10) {
            0 => Ok(()),
            1..=3 => guard.finish().await,
            _ => self.detach(name, &guard, world.scenario.ttl * pick(&mut rng, &[1, 2, 4, 4])).await,
        }
    }

    async fn detach(&self, name: &'static str, guard: &LockGuard, ttl: Duration) -> Result<()> {
        let world = &self.hosts.world;
        let started_at = world.now();
        let result = guard.detach(ttl).await;
        if let Err(error) = &result {
            let is_explained = error.kind() == ErrorKind::Lost || !world.is_healthy(self.host, started_at);
            check!(world, name, is_explained, "host {} cannot detach {name} for no reason: {error}", self.host);
        }
        let ticket = result?;
        check!(world, name, !guard.is_held(), "the guard of {name} holds it after the detach");
        world.log(&[name], format_args!("host {}: has detached {name} for {ttl:?}", self.host));
        let number = claim_of(world, guard.owner());
        world.ledger().claims[number].is_detached = true;
        // A service may halve the TTL.
        let valid_until = started_at + ttl * 49 / 100;
        let issued = Issued { ticket, name, owner: guard.owner(), token: guard.token(), valid_until };
        self.pipelines.tickets.borrow_mut().push(issued);
        Ok(())
    }

    /// Checks that a resumed guard is that of the ticket, and that a valid ticket is not refused.
    fn check_resumption(&self, issued: &Issued, result: Result<LockGuard>) -> Result<LockGuard> {
        let world = &self.hosts.world;
        let name = issued.name;
        match &result {
            Ok(guard) => {
                let is_same =
                    (guard.name().as_str(), guard.owner(), guard.token()) == (name, issued.owner, issued.token);
                check!(world, name, is_same, "token {} of {name} was resumed as {}", issued.token, guard.token());
            }
            Err(error) if error.kind() == ErrorKind::Lost => {
                let is_explained = world.now() >= issued.valid_until
                    || !world.scenario.faults.episodes.is_empty()
                    || self.plan.is_starved()
                    || self.plan.limits_hold()
                    || was_given_up(world, issued.owner);
                check!(world, name, is_explained, "a valid ticket of {name} is refused: {error}");
            }
            Err(_) => {}
        }
        result
    }

    /// Checks that a new lease overlaps no other lease, and follows it until it ends.
    fn receive(&self, guard: &LockGuard) {
        let world = &self.hosts.world;
        let name = guard.name().as_str();
        let number = claim_of(world, guard.owner());
        world.log(&[name], format_args!("host {}: holds {name} by claim {number}, token {}", self.host, guard.token()));
        let mut leases = self.pipelines.leases.borrow_mut();
        for other in leases.iter().filter_map(Weak::upgrade) {
            let overlaps = other.name() == guard.name() && other.is_held();
            let is_exempt = was_force_released(world, other.owner()) || was_force_released(world, guard.owner());
            let other_number = claim_of(world, other.owner());
            check!(world, name, !overlaps || is_exempt, "claims {other_number} and {number} both hold {name}");
        }
        leases.push(Arc::downgrade(&guard.lease()));
        spawn_local(follow_lease(Arc::clone(world), number, guard.lease()));
    }
}

/// Checks that `lease` ends before the grant of claim `number`, whenever a request may have changed one of them.
async fn follow_lease(world: Arc<World>, number: usize, lease: Arc<Lease>) {
    while lease.is_held() && !was_force_released(&world, lease.owner()) {
        safety::check_within_grant(&world, number, &world.ledger().claims[number], &lease);
        tokio::select! {
            biased;
            () = lease.deadline_moved(lease.deadline()) => {}
            () = world.request_sent.notified() => {}
        }
    }
}

fn claim_of(world: &World, owner: OwnerId) -> usize {
    world.ledger().number_of(owner).expect("a lease needs a request")
}

/// Returns whether the grant of `owner`, or the bearer lock of its ticket, was force-released.
fn was_force_released(world: &World, owner: OwnerId) -> bool {
    let ledger = world.ledger();
    let mut force_released = ledger.claims.iter().filter(|record| record.force_released_at.is_some());
    force_released
        .any(|record| record.claim.owner == owner || (record.belongs_to_ticket_of(owner) && !record.is_marker()))
}

/// Returns whether a bearer has begun to release the ticket of `owner`.
fn was_given_up(world: &World, owner: OwnerId) -> bool {
    let ledger = world.ledger();
    ledger
        .claims
        .iter()
        .any(|record| record.belongs_to_ticket_of(owner) && record.is_marker() && record.has_sent_release())
}
