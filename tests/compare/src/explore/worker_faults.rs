//! The worker processes of a round, and their faults.
use std::net::SocketAddr;
use std::sync::atomic::{AtomicI64, AtomicU32, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use lock_core::internal::lock;
use lock_lab::{Direction, Flow, Relay, WallClocks};
use tokio::process::Child;
use tokio::time::sleep;

use super::incident::{Injected, clock_jump};
use super::schedule::{WORKERS, WorkerFault};
use super::server_faults::Service;
use crate::child::Part;
use crate::error::Played;
use crate::network::Network;
use crate::trial_log::TrialLog;
use crate::worker_handle::{Worker, start_resource};

/// The latency of the responses to the first worker. Without it, a holder is mostly notified of a lost lock before the
/// next client receives its grant, which hides that both could have held it.
const LATENCY: Duration = Duration::from_millis(30);

pub(super) struct Workers<'a> {
    service: &'a Service,
    log: TrialLog,
    ttl: Duration,
    url_suffix: String,
    seed: u64,
    resource: (Child, SocketAddr),
    clocks: WallClocks,
    slots: [Slot; WORKERS],
    started: AtomicU32,
}

#[derive(Default)]
struct Slot {
    worker: Mutex<Option<Arc<Worker>>>,
    clock_offset: AtomicI64,
    /// Locked during a fault of the process. Another one is skipped meanwhile.
    process: tokio::sync::Mutex<()>,
    /// The same for its network.
    network: tokio::sync::Mutex<()>,
}

impl<'a> Workers<'a> {
    pub(super) async fn start(
        service: &'a Service,
        ttl: Duration,
        url_suffix: String,
        seed: u64,
        log: &TrialLog,
    ) -> Played<Self> {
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

    /// Injects a fault, and ends it after `time`. Returns `None` if it is skipped.
    pub(super) async fn inject(&self, index: usize, fault: WorkerFault, time: Duration) -> Played<Option<Injected>> {
        let slot = &self.slots[index];
        let is_of_process = matches!(fault, WorkerFault::Kill | WorkerFault::Pause | WorkerFault::ClockJump(_));
        let Ok(_busy) = (if is_of_process { &slot.process } else { &slot.network }).try_lock() else { return Ok(None) };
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
                worker.stops()?;
                sleep(time).await;
                worker.goes_on()?;
                format!("is paused for {time:.1?}")
            }
            WorkerFault::ClockJump(ttls) => {
                let (offset, state) = clock_jump(&slot.clock_offset, self.ttl, ttls);
                self.clocks.set_offset(index, offset)?;
                self.log.fault(format!("worker {number}"), &state);
                state
            }
            WorkerFault::ConnectionReset => network.reset().map(|()| "loses its connections".to_owned())?,
            WorkerFault::Partition(servers) => {
                if u32::from(servers).trailing_zeros() as usize >= network.addresses().len() {
                    return Ok(None);
                }
                network.block(|server| servers & (1 << server) != 0)?;
                let from = if servers == u8::MAX { "all" } else { "some" };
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
        if !is_of_process {
            sleep(time).await;
            network.heals();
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
        indexes.for_each(|index| self.worker(index).network().leads_to(&self.service.addresses()));
    }

    /// Returns the numbers of the running workers.
    pub(super) fn numbers(&self) -> Vec<u32> {
        (0..WORKERS).map(|index| self.worker(index).number()).collect()
    }

    /// Kills all workers. Fails if one has exited by itself.
    pub(super) fn stop(&self) -> Played {
        (0..WORKERS).try_for_each(|index| kill(&self.worker(index)))
    }

    fn worker(&self, index: usize) -> Arc<Worker> {
        lock(&self.slots[index].worker).clone().expect("start has filled every slot")
    }

    async fn spawn(&self, index: usize) -> Played {
        let number = self.started.fetch_add(1, Ordering::Relaxed) + 1;
        let network = Network::new(format!("worker {number}'s network"), &self.service.addresses(), &self.log).await?;
        add_latency(index, &network);
        let to_resource = Relay::to(self.resource.1).await?;
        let url = self.service.servers().url(&network.addresses()) + &self.url_suffix;
        let seed = self.seed.wrapping_add(number.into());
        let part = Part::Workload { number, url, resource: to_resource.address(), ttl: self.ttl, seed };
        let clock = self.clocks.variables(index);
        let worker = Worker::new(number, &part, &clock, Vec::new(), (network, to_resource), &self.log)?;
        *lock(&self.slots[index].worker) = Some(Arc::new(worker));
        Ok(())
    }
}

fn add_latency(index: usize, network: &Network) {
    if index == 0 {
        network.set_latency(Direction::ToClient, LATENCY);
    }
}

fn kill(worker: &Worker) -> Played {
    worker.check_running()?;
    worker.is_killed()
}
