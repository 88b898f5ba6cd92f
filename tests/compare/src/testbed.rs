//! The environment in which a scenario runs.
use std::path::PathBuf;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use fastrand::Rng;
use futures_util::future::{join_all, try_join_all};
use lock_conformance::{Hold, Probe};
use lock_core::internal::lock;
use lock_core::{Clock, ExpiryClock, LockClient, LockName};
use lock_lab::{Relay, WallClocks};
use tokio::task::AbortHandle;
use tokio::time::{sleep, timeout};

use crate::backup::Backup;
use crate::child::protocol::{Role, WorkerCommand};
use crate::error::{TrialError, TrialResult};
use crate::network::Network;
use crate::servers::{Servers, server_name};
use crate::trial_log::{Fault, Line, TrialLog, TrialParameters, history, worker_of};
use crate::worker_handle::{ResourceProcess, Worker, start_resource};

/// How often the observer inspects the lock.
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// How long the workers may take to release their locks at the end of a trial.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(5);

/// The environment of a trial: the servers, the protected resource and an observer that polls the lock.
#[derive(Debug)]
pub struct Testbed {
    servers: Box<dyn Servers>,
    names: Vec<LockName>,
    ttl: Duration,
    expiry_clock: ExpiryClock,
    /// Appended to the URL of each client.
    url_suffix: String,
    log: TrialLog,
    rng: Mutex<Rng>,
    resource: ResourceProcess,
    workers: Mutex<Vec<Arc<Worker>>>,
    observer: Network,
    observing: AbortHandle,
}

impl Testbed {
    /// Starts the protected resource and the observer. Also sets `parameters.longest_life_ms` from the backend's
    /// capabilities, and logs `parameters`.
    pub(crate) async fn new(
        servers: Box<dyn Servers>,
        mut parameters: TrialParameters,
        lock_count: usize,
        ttl: Duration,
        url_suffix: String,
        client: fn(&str) -> lock_core::Result<LockClient>,
    ) -> TrialResult<Self> {
        let log = TrialLog::default();
        let resource = start_resource(&log).await?;
        let names: Vec<LockName> = (0..lock_count)
            .map(|number| format!("account/{number}").parse().expect("the lock name is valid"))
            .collect();
        let observer = Network::new("the observer's network".to_owned(), &servers.addresses(), &log).await?;
        let observer_client =
            client(&(servers.url(&observer.addresses()) + &url_suffix)).map_err(std::io::Error::other)?;
        let rng = Mutex::new(Rng::with_seed(parameters.seed));

        // Add the takeover delay to the longest life of a lock. During that delay, the service has already granted the
        // lock to the next holder, which has not reported the grant yet.
        let delay = observer_client.capabilities().takeover_delay().unwrap_or_default();
        parameters.longest_life_ms =
            (observer_client.capabilities().longest_life(ttl) + delay).as_millis().try_into().unwrap_or(u64::MAX);
        log.record(Line::Trial(parameters));

        let expiry_clock = observer_client.capabilities().expiry_clock;
        let observing = tokio::spawn(observe(observer_client, names[0].clone(), log.clone())).abort_handle();
        let workers = Mutex::default();
        Ok(Self { servers, names, ttl, expiry_clock, url_suffix, log, rng, resource, workers, observer, observing })
    }

    /// Starts `COUNT` worker processes and waits until they are ready to acquire locks.
    pub async fn workers<const COUNT: usize>(&self) -> TrialResult<[Arc<Worker>; COUNT]> {
        let mut workers = Vec::with_capacity(COUNT);
        for _ in 0..COUNT {
            workers.push(self.spawn_worker(&[]).await?);
        }
        try_join_all(workers.iter().map(|worker| worker.run(WorkerCommand::WarmUp))).await?;
        Ok(workers.try_into().expect("COUNT workers were started"))
    }

    /// Starts a worker process with these environment variables. It has not connected to a server yet.
    pub(crate) async fn spawn_worker(&self, variables: &[(&str, PathBuf)]) -> TrialResult<Arc<Worker>> {
        let number = u32::try_from(lock(&self.workers).len() + 1).expect("the worker count fits in a u32");
        let mut network =
            Network::new(format!("worker {number}'s network"), &self.servers.addresses(), &self.log).await?;
        if self.servers.is_record_store() {
            network = network.for_record_store().await?;
        }
        let to_resource = Relay::to(self.resource.address).await?;
        let url = self.servers.url(&network.addresses()) + &self.url_suffix;
        let role = Role::Worker { number, url, resource: to_resource.address(), ttl: self.ttl };
        let worker = Worker::new(number, &role, variables, self.names.clone(), network, to_resource, &self.log)?;
        let worker = Arc::new(worker);
        lock(&self.workers).push(Arc::clone(&worker));
        Ok(worker)
    }

    /// Sets how many seconds `clock` is ahead of the real time. This affects every worker that uses `clock`.
    pub(crate) fn set_worker_clock(&self, clock: &WallClocks, seconds: i64) -> TrialResult {
        clock.set_offset(0, seconds)?;
        self.log.fault("the clock of a client's host", clock_state(seconds));
        Ok(())
    }

    /// Returns the most recent hold of the first lock by `worker`, according to the log so far.
    pub(crate) fn last_hold(&self, worker: &Worker) -> Option<Hold> {
        let history = history(&self.log.lines());
        let holds = history.holds_by_lock().remove(&self.names[0])?;
        holds.into_iter().rfind(|hold| worker_of(hold.op) == worker.number())
    }

    /// Returns the log so far.
    pub(crate) fn lines(&self) -> Vec<Line> {
        self.log.lines()
    }

    pub(crate) fn servers(&self) -> &dyn Servers {
        &*self.servers
    }

    pub(crate) fn expiry_clock(&self) -> ExpiryClock {
        self.expiry_clock
    }

    /// Returns the TTL that workers request for their leases.
    pub fn ttl(&self) -> Duration {
        self.ttl
    }

    /// Returns the name of the lock, or of the first lock if the scenario uses several.
    pub fn name(&self) -> LockName {
        self.names[0].clone()
    }

    /// Sleeps for `time`.
    pub async fn sleep(&self, time: Duration) {
        sleep(time).await;
    }

    /// Sleeps for a random duration of at most `longest`.
    pub async fn sleep_up_to(&self, longest: Duration) {
        let fraction = lock(&self.rng).f64();
        sleep(longest.mul_f64(fraction)).await;
    }

    /// Returns the number of servers that take part in granting a lock.
    pub fn server_count(&self) -> usize {
        self.servers.granting_servers()
    }

    /// Returns the index of the leader, or 0 if the deployment has no elected leader.
    pub async fn leader(&self) -> TrialResult<usize> {
        self.servers.leader().await
    }

    /// Kills a server.
    pub fn kill_server(&self, server: usize) -> TrialResult {
        self.log.fault(server_name(server), "is killed");
        self.servers.kill(server)
    }

    /// Kills the servers that store locks, and returns their indexes.
    pub(crate) fn kill_all_servers(&self) -> TrialResult<Vec<usize>> {
        if self.servers.all().is_empty() {
            // Without servers, the locks are stored on the clients' own host.
            return Err(TrialError::NotApplicable("the host would have to reboot, which also ends every holder"));
        }
        let indexes = Vec::from_iter(0..self.servers.data_servers());
        for server in &indexes {
            self.kill_server(*server)?;
        }
        Ok(indexes)
    }

    pub(crate) fn pause_server(&self, server: usize) -> TrialResult {
        self.servers.all()[server].stop()?;
        self.log.fault(server_name(server), "is paused");
        Ok(())
    }

    pub(crate) fn resume_server(&self, server: usize) -> TrialResult {
        self.log.fault(server_name(server), Fault::WORKS);
        Ok(self.servers.all()[server].continue_()?)
    }

    /// Makes the deployment work again after its leader was killed.
    pub(crate) async fn recover_from_crash(&self, leader: usize) -> TrialResult {
        if !self.servers.replaces_leader() {
            return self.restart_servers(&[leader]).await;
        }
        if self.servers.is_consensus_group() {
            // The other members elect a new leader, and do not need the old one.
            return Ok(());
        }
        // The leader is already dead, so `fail_over` only waits for its replacement. It then restarts the old primary,
        // because the new primary may need it as a replica.
        self.servers.fail_over().await?;
        self.log.fault(server_name(leader), Fault::WORKS);
        Ok(())
    }

    /// Restarts servers, keeping their data on disk.
    pub async fn restart_servers(&self, servers: &[usize]) -> TrialResult {
        self.servers.restart(servers).await?;
        for server in servers {
            self.log.fault(server_name(*server), Fault::WORKS);
        }
        Ok(())
    }

    /// Steps a server's wall clock forward.
    pub async fn set_clock_forward(&self, server: usize, by: Duration) -> TrialResult {
        self.servers.set_clock_forward(server, by).await?;
        self.log.fault(format!("the clock of {}", server_name(server)), format!("jumps forward by {} s", by.as_secs()));
        Ok(())
    }

    /// Sets how many seconds a server's wall clock is ahead of the real time.
    pub(crate) fn set_clock_offset(&self, server: usize, seconds: i64) -> TrialResult {
        self.servers.set_clock_offset(server, seconds)?;
        self.log.fault(format!("the clock of {}", server_name(server)), clock_state(seconds));
        Ok(())
    }

    pub(crate) async fn back_up(&self) -> TrialResult<Backup> {
        self.log.fault("the service", "is backed up");
        let backup = Backup::create(self.servers()).await?;
        self.log.fault("the service", Fault::WORKS);
        Ok(backup)
    }

    pub(crate) async fn restore(&self, backup: &Backup) -> TrialResult {
        self.log.fault("the service", "is restored from the backup");
        backup.restore(self.servers()).await?;
        self.log.fault("the service", Fault::WORKS);
        Ok(())
    }

    /// Stops replication if it is asynchronous. Otherwise, does nothing.
    pub async fn stop_replication(&self) -> TrialResult {
        let is_stopped = self.servers.stop_replication().await?;
        if is_stopped {
            self.log.fault("replication", "stalls");
        }
        Ok(())
    }

    /// Kills the leader so that another server takes over, and redirects clients if necessary.
    pub async fn fail_over(&self) -> TrialResult {
        self.log.fault("the leader", "is killed");
        if let Some(new_addresses) = self.servers.fail_over().await? {
            let workers = lock(&self.workers);
            for worker in workers.iter() {
                worker.network().redirect_to(&new_addresses);
            }
            self.observer.redirect_to(&new_addresses);
        }
        self.log.fault("the leader", "fails over to another server");
        Ok(())
    }

    /// Promotes another server while the leader keeps running. If the address changes, redirects only `worker`.
    pub async fn hand_over(&self, worker: &Worker) -> TrialResult {
        if let Some(new_addresses) = self.servers.hand_over().await? {
            worker.network().redirect_to(&new_addresses);
            self.observer.redirect_to(&new_addresses);
        }
        self.log.fault("the leader", "fails over to another server");
        Ok(())
    }

    /// Partitions `holder` from the servers. Does nothing if the deployment has no servers.
    ///
    /// Without the partition, the holder might be notified of a lost lock just before the next grant, which would hide
    /// that two clients can hold the lock concurrently.
    pub fn partition_during_recovery(&self, holder: &Worker) -> TrialResult {
        if self.servers.all().is_empty() { Ok(()) } else { holder.network().partition() }
    }

    /// Makes all workers release their locks.
    pub(crate) async fn finish(&self) {
        let workers = lock(&self.workers).clone();
        let closing = workers.iter().map(|worker| async {
            worker.network().heal();
            // Ignore the result, because closing fails if the worker was killed or the servers are down.
            let _ = timeout(CLOSE_TIMEOUT, worker.run(WorkerCommand::Close)).await;
        });
        join_all(closing).await;
        sleep(2 * POLL_INTERVAL).await;
    }
}

impl Drop for Testbed {
    fn drop(&mut self) {
        self.observing.abort();
    }
}

fn clock_state(offset_seconds: i64) -> String {
    match offset_seconds {
        0 => "is correct".to_owned(),
        1.. => format!("is {offset_seconds} s ahead"),
        _ => format!("is {} s behind", -offset_seconds),
    }
}

/// Polls the service for the holder of the lock, and logs each response.
async fn observe(client: LockClient, name: LockName, log: TrialLog) {
    let clock = Clock::system();
    let lock = client.lock(name.as_str());
    loop {
        let sent = clock.now();
        if let Ok(holder) = lock.inspect().await {
            let seen = match holder {
                Some(holder) => vec![holder.token],
                None => Vec::new(),
            };
            log.record(Probe::new(sent, clock.now(), name.clone(), seen));
        }
        sleep(POLL_INTERVAL).await;
    }
}
