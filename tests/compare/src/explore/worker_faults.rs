//! The worker processes of a round, and their faults.
use std::sync::atomic::{AtomicI64, AtomicU32, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use lock_core::internal::lock;
use lock_lab::{Direction, Flow, Relay, WallClocks};
use tokio::time::sleep;

use super::incident::{Injected, clock_jump};
use super::schedule::{WORKERS, WorkerFault};
use super::server_faults::Service;
use crate::child::protocol::Role;
use crate::error::TrialResult;
use crate::network::Network;
use crate::trial_log::TrialLog;
use crate::worker_handle::{ResourceProcess, Worker, start_resource};

/// The latency that is added to the responses to the first worker. Without it, a holder is usually notified of a lost
/// lock before the next client receives its grant. The log would then not show that both could have held the lock
/// concurrently.
const LATENCY: Duration = Duration::from_millis(30);

pub(super) struct Workers<'a> {
    service: &'a Service,
    log: TrialLog,
    ttl: Duration,
    url_suffix: String,
    seed: u64,
    resource: ResourceProcess,
    clocks: WallClocks,
    slots: [Slot; WORKERS],
    /// How many workers have been started, including replacements.
    started: AtomicU32,
}

/// The place of one worker. When the worker is killed, its replacement inherits the slot and the clock.
#[derive(Default)]
struct Slot {
    worker: Mutex<Option<Arc<Worker>>>,
    clock_offset: AtomicI64,
    /// Locked while the process has a fault. Any other fault of the process is skipped meanwhile.
    process: tokio::sync::Mutex<()>,
    /// Locked while the worker's network has a fault. Any other fault of that network is skipped meanwhile.
    network: tokio::sync::Mutex<()>,
}

impl<'a> Workers<'a> {
    pub(super) async fn start(
        service: &'a Service,
        ttl: Duration,
        url_suffix: String,
        seed: u64,
        log: &TrialLog,
    ) -> TrialResult<Self> {
        let resource = start_resource(log).await?;
        let clocks = WallClocks::new(WORKERS)?;
        let slots = Default::default();
        let workers =
            Self { service, log: log.clone(), ttl, url_suffix, seed, resource, clocks, slots, started: 0.into() };
        for index in 0..WORKERS {
            workers.spawn(index).await?;
        }
        Ok(workers)
    }

    /// Injects a fault, and ends it after `time`. Returns `None` if the fault is skipped.
    pub(super) async fn inject(
        &self,
        index: usize,
        fault: WorkerFault,
        time: Duration,
    ) -> TrialResult<Option<Injected>> {
        let slot = &self.slots[index];
        let is_process_fault = matches!(fault, WorkerFault::Kill | WorkerFault::Pause | WorkerFault::ClockJump(_));
        let mutex = if is_process_fault { &slot.process } else { &slot.network };
        let Ok(_busy) = mutex.try_lock() else { return Ok(None) };

        let worker = self.worker(index);
        let network = worker.network();
        let number = worker.number();
        let state = match fault {
            WorkerFault::Kill => {
                kill(&worker)?;
                sleep(time).await;
                self.spawn(index).await?;
                "is killed".to_owned()
            }
            WorkerFault::Pause => {
                worker.pause()?;
                sleep(time).await;
                worker.resume()?;
                format!("is paused for {time:.1?}")
            }
            WorkerFault::ClockJump(ttls) => {
                let jump = clock_jump(&slot.clock_offset, self.ttl, ttls);
                self.clocks.set_offset(index, jump.new_offset)?;
                self.log.fault(format!("worker {number}"), &jump.description);
                jump.description
            }
            WorkerFault::ConnectionReset => {
                network.reset()?;
                "loses its connections".to_owned()
            }
            WorkerFault::Partition(mask) => {
                let is_blocked = |server: usize| mask & (1 << server) != 0;
                let server_count = network.addresses().len();
                if !(0..server_count).any(is_blocked) {
                    return Ok(None);
                }
                network.block(is_blocked)?;
                let from = if mask == u8::MAX { "all" } else { "some" };
                format!("is partitioned from {from} servers for {time:.1?}")
            }
            WorkerFault::OneWayPartition(direction) => {
                network.set_flow(direction, Flow::Hold)?;
                format!("has a one-way partition for {time:.1?}")
            }
            WorkerFault::Delay(direction, ttls) => {
                network.set_flow(direction, Flow::Delay(self.ttl.mul_f64(ttls)))?;
                format!("has a slow network for {time:.1?}")
            }
        };

        // A fault of the process has run its course by now, but a fault of the network has only started.
        if !is_process_fault {
            sleep(time).await;
            network.heal();
            add_latency(index, network);
        }
        Ok(Some(Injected {
            target: number as usize,
            was_primary: false,
            description: format!("worker {number} {state}"),
        }))
    }

    /// Points the workers at these indexes to the service's current address.
    pub(super) fn redirect(&self, indexes: impl Iterator<Item = usize>) {
        for index in indexes {
            self.worker(index).network().redirect_to(&self.service.addresses());
        }
    }

    /// Returns the numbers of the running workers.
    pub(super) fn numbers(&self) -> Vec<u32> {
        (0..WORKERS).map(|index| self.worker(index).number()).collect()
    }

    /// Kills all workers. Fails if one has exited by itself.
    pub(super) fn stop(&self) -> TrialResult {
        (0..WORKERS).try_for_each(|index| kill(&self.worker(index)))
    }

    fn worker(&self, index: usize) -> Arc<Worker> {
        lock(&self.slots[index].worker).clone().expect("start has filled every slot")
    }

    async fn spawn(&self, index: usize) -> TrialResult {
        let number = self.started.fetch_add(1, Ordering::Relaxed) + 1;
        let network = Network::new(format!("worker {number}'s network"), &self.service.addresses(), &self.log).await?;
        add_latency(index, &network);
        let to_resource = Relay::to(self.resource.address).await?;
        let url = self.service.servers().url(&network.addresses()) + &self.url_suffix;
        let seed = self.seed.wrapping_add(number.into());
        let role = Role::Workload { number, url, resource: to_resource.address(), ttl: self.ttl, seed };
        let clock = self.clocks.variables(index);
        let worker = Worker::new(number, &role, &clock, Vec::new(), network, to_resource, &self.log)?;
        *lock(&self.slots[index].worker) = Some(Arc::new(worker));
        Ok(())
    }
}

fn add_latency(index: usize, network: &Network) {
    if index == 0 {
        network.set_latency(Direction::ToClient, LATENCY);
    }
}

fn kill(worker: &Worker) -> TrialResult {
    worker.check_running()?;
    worker.kill()
}
