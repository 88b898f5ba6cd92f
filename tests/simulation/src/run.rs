//! One run, in three phases: a workload with faults, more work without faults, and a check that nothing remains in the
//! services or clients.
use std::cell::RefCell;
use std::panic::{set_hook, take_hook};
use std::rc::Rc;
use std::sync::{Arc, Once};
use std::time::Duration;

use futures_util::future::try_join_all;
use tokio::runtime::{Builder, Handle};
use tokio::task::{JoinHandle, LocalSet, spawn_local};
use tokio::time::{advance, sleep, timeout};

use crate::host::Hosts;
use crate::seed::{Family, Seed};
use crate::trace::Events;
use crate::world::World;
use crate::{host_faults, leaks, liveness, migration, orders, pipelines, workload};

// How many operations each task runs in each phase.
const OPERATIONS_DURING_FAULTS: usize = 3;
const OPERATIONS_AFTER_FAULTS: usize = 1;

thread_local! {
    /// The world of the run on this thread.
    static CURRENT: RefCell<Option<Arc<World>>> = const { RefCell::new(None) };
}

/// Runs the simulation for `seed`, and returns the final state of the world.
pub(crate) fn run(seed: Seed, events: Events) -> Arc<World> {
    report_panics();
    let runtime = Builder::new_current_thread().enable_time().start_paused(true).build().unwrap();
    LocalSet::new().block_on(&runtime, async {
        let world = Arc::new(World::new(seed, events));
        CURRENT.set(Some(Arc::clone(&world)));
        tokio::select! {
            biased;
            () = world.failed.notified() => {}
            _ = spawn_local(run_phases(Arc::clone(&world))) => {}
        }
        CURRENT.set(None);
        world
    })
}

/// Reports a panic during a run as a violation. The runtime would otherwise hide the panic of a background task.
fn report_panics() {
    static INSTALL: Once = Once::new();
    INSTALL.call_once(|| {
        let previous = take_hook();
        set_hook(Box::new(move |panic| match CURRENT.take() {
            Some(world) => world.fail(None, panic.to_string()),
            None => previous(panic),
        }));
    });
}

async fn run_phases(world: Arc<World>) {
    let scenario = &world.scenario;
    let hosts = Rc::new(Hosts::new(&world));
    let monitor = spawn_local(monitor(Arc::clone(&world)));
    let mut tasks = start_tasks(&hosts, OPERATIONS_DURING_FAULTS);
    tasks.push(spawn_local(host_faults::inject_faults(Rc::clone(&hosts))));
    if scenario.is_migration() {
        tasks.push(spawn_local(migration::migrate(Rc::clone(&hosts))));
    }
    if let Some(interval) = scenario.order_interval {
        tasks.push(spawn_local(orders::arrive(Rc::clone(&hosts), interval)));
    }
    world.sleep_until(scenario.faults.end()).await;
    finish(&world, tasks).await;

    sleep(scenario.settling_time()).await;
    world.log(&[], format_args!("all faults have ended"));
    leaks::check_clients(&hosts);
    if scenario.store().is_some() && world.fork_rng().bool() {
        // Skip ahead until each client is due to sweep the unused records. The sweeps then race with the next
        // operations, which use those records again.
        advance(Duration::from_secs(16 * 60)).await;
    }
    finish(&world, start_tasks(&hosts, OPERATIONS_AFTER_FAULTS)).await;

    sleep(scenario.settling_time()).await;
    monitor.abort();
    leaks::check_claims(&hosts);
    leaks::check_clients(&hosts);
    leaks::check_record_backends(&hosts).await;
    drop(hosts);
    sleep(scenario.slack()).await;
    let alive_tasks = Handle::current().metrics().num_alive_tasks();
    if alive_tasks > 0 {
        world.fail(None, format!("{alive_tasks} tasks outlive the clients"));
    }
}

fn start_tasks(hosts: &Rc<Hosts>, operations: usize) -> Vec<JoinHandle<()>> {
    let scenario = &hosts.world.scenario;
    let tasks = 0..scenario.hosts * scenario.tasks_per_host;
    if scenario.family == Family::Tickets {
        let shared = Rc::default();
        let run =
            |task| pipelines::run_task(Rc::clone(hosts), Rc::clone(&shared), task % scenario.hosts, operations * 2);
        return tasks.map(run).map(spawn_local).collect();
    }
    tasks.map(|task| spawn_local(workload::run_task(Rc::clone(hosts), task % scenario.hosts, operations))).collect()
}

/// Waits for `tasks`, and fails the run if they do not finish. The timeout is much longer than the tasks would need
/// even if they ran one after another.
async fn finish(world: &World, tasks: Vec<JoinHandle<()>>) {
    let limit = world.scenario.settling_time() * 10 * tasks.len() as u32;
    if timeout(limit, try_join_all(tasks)).await.is_ok_and(|joined| joined.is_ok()) {
        return;
    }
    match world.ledger().operations.iter().enumerate().find(|(_, operation)| operation.ended_at.is_none()) {
        Some((number, operation)) => world.fail(Some(operation.plan.name()), format!("op {number} never ends")),
        None => world.fail(None, "the operator's work never ends".to_owned()),
    }
}

async fn monitor(world: Arc<World>) {
    loop {
        sleep((world.scenario.ttl / 4).max(Duration::from_millis(150))).await;
        liveness::check_progress(&world);
    }
}
