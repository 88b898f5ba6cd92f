use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use fastrand::Rng;
use futures_util::future::{join_all, try_join_all};
use lock_conformance::{Hold, Probe};
use lock_core::internal::lock;
use lock_core::{Clock, LockClient, LockName};
use lock_lab::{Relay, WallClocks};
use tokio::process::Child;
use tokio::task::AbortHandle;
use tokio::time::{sleep, timeout};

use crate::backup::Backup;
use crate::child::{Order, Part};
use crate::error::{Played, Trouble};
use crate::network::Network;
use crate::servers::{Servers, called};
use crate::trial_log::{Fault, Line, Setting, TrialLog, history};
use crate::worker_handle::{Worker, start_resource};

/// How often the service is asked who holds the lock.
const LOOKS_EVERY: Duration = Duration::from_millis(50);

/// How long the workers may take to give everything back at the end.
const CLOSING: Duration = Duration::from_secs(5);

/// The environment of a trial: the servers, the protected resource and an observer that polls the lock.
#[derive(Debug)]
pub struct Stage {
    servers: Box<dyn Servers>,
    names: Vec<LockName>,
    ttl: Duration,
    /// Appended to the URL of each client.
    url_suffix: String,
    log: TrialLog,
    rng: Mutex<Rng>,
    resource: (Child, SocketAddr),
    workers: Mutex<Vec<Arc<Worker>>>,
    observer: Network,
    observing: AbortHandle,
}

impl Stage {
    /// Completes `setting` with what depends on the backend, and logs it.
    pub(crate) async fn new(
        servers: Box<dyn Servers>,
        mut setting: Setting,
        lock_count: usize,
        ttl: Duration,
        url_suffix: String,
        client: fn(&str) -> lock_core::Result<LockClient>,
    ) -> Played<Self> {
        let log = TrialLog::default();
        let resource = start_resource(&log).await?;
        let names: Vec<LockName> =
            (0..lock_count).map(|number| format!("account/{number}").parse().expect("it is short and plain")).collect();
        let observer = Network::new("the observer's network".to_owned(), &servers.addresses(), &log).await?;
        let locks = client(&(servers.url(&observer.addresses()) + &url_suffix)).map_err(std::io::Error::other)?;
        let rng = Mutex::new(Rng::with_seed(setting.seed));
        // A successor keeps its grant during a takeover delay, before it reports it.
        let delay = locks.capabilities().takeover_delay().unwrap_or_default();
        setting.longest_life_ms =
            (locks.capabilities().longest_life(ttl) + delay).as_millis().try_into().unwrap_or(u64::MAX);
        log.tell(Line::Trial(setting));
        let observing = tokio::spawn(observe(locks, names[0].clone(), log.clone())).abort_handle();
        Ok(Self { servers, names, ttl, url_suffix, log, rng, resource, workers: Mutex::default(), observer, observing })
    }

    /// Starts `COUNT` worker processes and waits until they are ready to acquire locks.
    pub async fn workers<const COUNT: usize>(&self) -> Played<[Arc<Worker>; COUNT]> {
        let mut workers = Vec::with_capacity(COUNT);
        for _ in 0..COUNT {
            workers.push(self.spawn_worker(&[]).await?);
        }
        try_join_all(workers.iter().map(|worker| worker.does(Order::WarmUp))).await?;
        Ok(workers.try_into().expect("COUNT workers were started"))
    }

    /// Starts a worker process with these environment variables. It has not connected to a server yet.
    pub(crate) async fn spawn_worker(&self, variables: &[(&str, PathBuf)]) -> Played<Arc<Worker>> {
        let number = u32::try_from(lock(&self.workers).len() + 1).expect("the worker count fits in a u32");
        let mut network =
            Network::new(format!("worker {number}'s network"), &self.servers.addresses(), &self.log).await?;
        if self.servers.is_record_store() {
            network = network.for_record_store().await?;
        }
        let to_resource = Relay::to(self.resource.1).await?;
        let url = self.servers.url(&network.addresses()) + &self.url_suffix;
        let part = Part::Worker { number, url, resource: to_resource.address(), ttl: self.ttl };
        let worker = Worker::new(number, &part, variables, self.names.clone(), (network, to_resource), &self.log)?;
        let worker = Arc::new(worker);
        lock(&self.workers).push(Arc::clone(&worker));
        Ok(worker)
    }

    /// Sets how many seconds the workers that use `clock` are ahead of the real time.
    pub(crate) fn set_worker_clock(&self, clock: &WallClocks, seconds: i64) -> Played {
        clock.set_offset(0, seconds)?;
        self.log.fault("the clock of a client's host", clock_state(seconds));
        Ok(())
    }

    /// Returns the latest time that `worker` has held the first lock, as far as it has been logged.
    pub(crate) fn last_hold(&self, worker: &Worker) -> Option<Hold> {
        let history = history(&self.log.lines());
        let holds = history.holds_by_lock().remove(&self.names[0])?;
        holds.into_iter().rfind(|hold| hold.op >> u32::BITS == u64::from(worker.number()))
    }

    pub(crate) fn servers(&self) -> &dyn Servers {
        &*self.servers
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
    pub async fn passes(&self, time: Duration) {
        sleep(time).await;
    }

    /// Sleeps for a random duration of at most `longest`.
    pub async fn passes_up_to(&self, longest: Duration) {
        let part = lock(&self.rng).f64();
        sleep(longest.mul_f64(part)).await;
    }

    /// Returns the number of servers that take part in granting a lock.
    pub fn server_count(&self) -> usize {
        self.servers.granting_servers()
    }

    /// Returns the index of the leader, or 0 if the deployment has no elected leader.
    pub async fn leader(&self) -> Played<usize> {
        self.servers.leader().await
    }

    /// Kills a server.
    pub fn kills_server(&self, server: usize) -> Played {
        self.log.fault(called(server), "is killed");
        self.servers.kill(server)
    }

    /// Kills the servers that store locks, and returns their indexes.
    pub(crate) fn kill_all_servers(&self) -> Played<Vec<usize>> {
        if self.servers.all().is_empty() {
            return Err(Trouble::NotApplicable("the host would have to reboot, which also ends every holder"));
        }
        (0..self.servers.data_servers()).map(|server| self.kills_server(server).map(|()| server)).collect()
    }

    pub(crate) fn pause_server(&self, server: usize) -> Played {
        self.servers.all()[server].stop()?;
        self.log.fault(called(server), "is paused");
        Ok(())
    }

    pub(crate) fn resume_server(&self, server: usize) -> Played {
        self.log.fault(called(server), Fault::WORKS);
        Ok(self.servers.all()[server].continue_()?)
    }

    /// Restarts a leader that was killed, unless the deployment replaces it by itself.
    pub(crate) async fn recover_from_crash(&self, leader: usize) -> Played {
        if !self.servers.replaces_leader() {
            self.restarts_servers(&[leader]).await?;
        } else if self.servers.leader_says().is_none() {
            // It is restarted after the failover, because the new primary may need a replica.
            self.servers.fail_over().await?;
            self.log.fault(called(leader), Fault::WORKS);
        }
        Ok(())
    }

    /// Restarts servers, keeping their data on disk.
    pub async fn restarts_servers(&self, servers: &[usize]) -> Played {
        self.servers.restart(servers).await?;
        servers.iter().for_each(|server| self.log.fault(called(*server), Fault::WORKS));
        Ok(())
    }

    /// Steps a server's wall clock forward.
    pub async fn sets_clock_forward(&self, server: usize, by: Duration) -> Played {
        self.servers.set_clock_forward(server, by).await?;
        self.log.fault(format!("the clock of {}", called(server)), format!("jumps forward by {} s", by.as_secs()));
        Ok(())
    }

    /// Sets how many seconds a server's wall clock is ahead of the real time.
    pub(crate) fn set_clock_offset(&self, server: usize, seconds: i64) -> Played {
        self.servers.set_clock_offset(server, seconds)?;
        self.log.fault(format!("the clock of {}", called(server)), clock_state(seconds));
        Ok(())
    }

    pub(crate) async fn back_up(&self) -> Played<Backup> {
        self.log.fault("the service", "is backed up");
        let backup = Backup::create(self.servers()).await?;
        self.log.fault("the service", Fault::WORKS);
        Ok(backup)
    }

    pub(crate) async fn restore(&self, backup: &Backup) -> Played {
        self.log.fault("the service", "is restored from the backup");
        backup.restore(self.servers()).await?;
        self.log.fault("the service", Fault::WORKS);
        Ok(())
    }

    /// Stops replication if it is asynchronous. Otherwise, does nothing.
    pub async fn stops_replication(&self) -> Played {
        if self.servers.stop_replication().await? {
            self.log.fault("replication", "stalls");
        }
        Ok(())
    }

    /// Kills the leader so that another server takes over, and redirects clients if necessary.
    pub async fn fails_over(&self) -> Played {
        self.log.fault("the leader", "is killed");
        if let Some(elsewhere) = self.servers.fail_over().await? {
            let workers = lock(&self.workers);
            let networks = workers.iter().map(|worker| worker.network()).chain([&self.observer]);
            networks.for_each(|network| network.leads_to(&elsewhere));
        }
        self.log.fault("the leader", "fails over to another server");
        Ok(())
    }

    /// Promotes another server while the leader keeps running. If the address changes, redirects only `follower`.
    pub async fn hands_over(&self, follower: &Worker) -> Played {
        if let Some(elsewhere) = self.servers.hand_over().await? {
            follower.network().leads_to(&elsewhere);
            self.observer.leads_to(&elsewhere);
        }
        self.log.fault("the leader", "fails over to another server");
        Ok(())
    }

    /// Partitions `holder` from the servers, if there are any. Otherwise it might be notified of a lost lock just
    /// before the next grant, which would hide that two clients can hold it.
    pub fn partitions_during_recovery(&self, holder: &Worker) -> Played {
        if self.servers.all().is_empty() { Ok(()) } else { holder.network().breaks() }
    }

    /// Lets everybody give back what they have, and returns everything that has happened.
    pub(crate) async fn ends(self) -> Vec<Line> {
        let workers = std::mem::take(&mut *lock(&self.workers));
        let closing = workers.iter().map(|worker| async {
            worker.network().heals();
            // Some are dead, and others may have nobody to give anything back to.
            let _ = timeout(CLOSING, worker.does(Order::Close)).await;
        });
        join_all(closing).await;
        sleep(2 * LOOKS_EVERY).await;
        self.log.lines()
    }
}

impl Drop for Stage {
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

/// Notes whom the service shows as the lock's holder.
async fn observe(locks: LockClient, name: LockName, log: TrialLog) {
    let (clock, lock) = (Clock::system(), locks.lock(name.as_str()));
    loop {
        let sent = clock.now();
        if let Ok(holder) = lock.inspect().await {
            let seen = holder.map(|holder| holder.token).into_iter().collect();
            log.tell(Probe::new(sent, clock.now(), name.clone(), seen));
        }
        sleep(LOOKS_EVERY).await;
    }
}
