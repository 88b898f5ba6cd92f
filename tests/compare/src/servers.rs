//! The interface through which faults are injected into any deployment.
use std::fmt::Debug;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;

use lock_core::async_trait;
use lock_lab::{Data, Probe, Server, WallClocks};

use crate::TTL;
use crate::error::{TrialError, TrialResult};

/// The servers of a deployment and the faults that they support. Servers are indexed from 0.
///
/// The default methods pause, kill, restart and restore the servers. Implement [`clocks`](Self::clocks) for the faults
/// of clocks. For failovers, implement [`hand_over`](Self::hand_over), and [`leader_says`](Self::leader_says) if the
/// servers elect a leader. Otherwise implement [`fail_over`](Self::fail_over) and
/// [`primary_probe`](Self::primary_probe). If replication is asynchronous, a failover is likely to look safe unless you
/// also implement [`stop_replication`](Self::stop_replication).
#[async_trait]
pub trait Servers: Debug + Send + Sync {
    /// Returns all servers.
    fn all(&self) -> &[Server];

    /// Returns the lock URL for clients that reach the servers at `addresses`.
    fn url(&self, addresses: &[SocketAddr]) -> String;

    /// Returns the lock URL for clients that reach the servers without a proxy.
    fn direct_url(&self) -> String {
        self.url(&self.addresses())
    }

    /// Returns the addresses that clients connect to. Defaults to those of all servers.
    fn addresses(&self) -> Vec<SocketAddr> {
        (0..self.all().len()).map(|server| self.client_address(server)).collect()
    }

    /// Returns the address at which clients reach a server. It may be the address of a proxy that is part of the
    /// deployment.
    fn client_address(&self, server: usize) -> SocketAddr {
        self.all()[server].address()
    }

    /// Returns whether the backend is a record store. A client of a record store first reads a lock, and then acquires
    /// it with a write. It connects only to the first of the [`addresses`](Self::addresses), so list only one.
    fn is_record_store(&self) -> bool {
        false
    }

    /// Returns how many servers take part in granting a lock. Defaults to all that clients connect to.
    fn granting_servers(&self) -> usize {
        self.addresses().len()
    }

    /// Returns a TTL that outlasts the recovery from a crash or a failover, or `None` if the usual TTL is long enough.
    ///
    /// The scenarios that need such a recovery use this TTL. With a shorter one, the holder's lease would expire before
    /// the next grant, so the trial would not reveal that the service had lost the lock.
    fn recovery_ttl(&self) -> Option<Duration> {
        None
    }

    /// Returns a TTL with which a holder keeps its lock while an unresponsive leader is replaced.
    fn failover_ttl(&self) -> Duration {
        self.recovery_ttl().unwrap_or(TTL)
    }

    /// Returns how many servers store locks. They come first in [`all`](Self::all).
    fn data_servers(&self) -> usize {
        self.all().len()
    }

    /// Returns whether each grant and extension must be confirmed by every replica that could replace the primary.
    fn waits_for_all_replicas(&self) -> bool {
        false
    }

    /// Returns a probe that succeeds on each server that considers itself a primary or the leader, or `None` if the
    /// servers have no such role.
    fn primary_probe(&self) -> Option<Probe> {
        self.leader_says()
    }

    /// Returns whether the deployment replaces an unresponsive leader by itself.
    fn replaces_leader(&self) -> bool {
        self.leader_says().is_some()
    }

    /// Returns whether an operator can move the clients from the first server to the second.
    fn has_standby(&self) -> bool {
        self.primary_probe().is_some() && !self.replaces_leader()
    }

    /// Returns a probe that succeeds only on the leader, or `None` if the deployment has no elected leader.
    fn leader_says(&self) -> Option<Probe> {
        None
    }

    /// Returns the wall clocks that the servers were [started with](WallClocks::for_server), numbered like the servers.
    fn clocks(&self) -> Option<&WallClocks> {
        None
    }

    /// Steps a server's wall clock forward.
    async fn set_clock_forward(&self, server: usize, by: Duration) -> TrialResult {
        self.set_clock_offset(server, by.as_secs().cast_signed())
    }

    /// Sets how many seconds a server's wall clock is ahead of the real time.
    fn set_clock_offset(&self, server: usize, seconds: i64) -> TrialResult {
        let clocks = self.clocks().ok_or(TrialError::NotApplicable("its servers' clocks cannot be set"))?;
        if clocks.is_ignored_by(&self.all()[server], server) {
            return Err(TrialError::NotApplicable(
                "its server ignores the test's clock, as one that is linked statically does",
            ));
        }
        Ok(clocks.set_offset(server, seconds)?)
    }

    /// Starts or ends a partition between a server and the others, while clients still reach it. With a primary and
    /// replicas, only replication is affected.
    async fn set_partitioned(&self, server: usize, is_partitioned: bool) -> TrialResult {
        let _ = (server, is_partitioned);
        Err(TrialError::NotApplicable("its servers do not replicate"))
    }

    /// Makes a restarted server a primary again. Only servers that do not persist their role need this.
    async fn restore_primary(&self, server: usize) -> TrialResult {
        let _ = server;
        Ok(())
    }

    /// Moves the slots that hold one shard's locks to the next shard. The slots stay in the migrating state for `time`.
    /// If this returns an error, no slot has changed.
    async fn migrate_slots(&self, time: Duration) -> TrialResult {
        let _ = time;
        Err(TrialError::NotApplicable("it has no slots"))
    }

    /// Stops asynchronous replication, so that the primary acknowledges writes that its replicas do not receive.
    /// Returns `false` if the deployment has no asynchronous replication.
    async fn stop_replication(&self) -> TrialResult<bool> {
        Ok(false)
    }

    /// Kills the leader so that another server takes over. Returns the addresses that clients must use from now on, if
    /// they changed.
    async fn fail_over(&self) -> TrialResult<Option<Vec<SocketAddr>>> {
        if self.leader_says().is_none() {
            return Err(TrialError::NotApplicable("it has no replica to promote"));
        }
        self.kill(self.leader().await?)?;
        Ok(None)
    }

    /// Promotes another server while the leader keeps running. Returns the addresses that clients must use from now on,
    /// if they changed.
    async fn hand_over(&self) -> TrialResult<Option<Vec<SocketAddr>>> {
        Err(TrialError::NotApplicable("it has no replica to promote"))
    }

    /// Returns the index of the leader, waiting for an election to finish. Returns 0 if the deployment has no elected
    /// leader.
    async fn leader(&self) -> TrialResult<usize> {
        let Some(probe) = self.leader_says() else { return Ok(0) };
        Ok(wait_for_leader(self.all(), &probe).await)
    }

    /// Returns the index of the server that an election would replace if that server became unresponsive, or `None` if
    /// there are no elections.
    async fn elected_leader(&self) -> TrialResult<Option<usize>> {
        if self.replaces_leader() { self.leader().await.map(Some) } else { Ok(None) }
    }

    /// Returns a majority of the servers that take part in granting a lock, starting with the leader.
    async fn majority(&self) -> TrialResult<Vec<usize>> {
        let leader = self.leader().await?;
        let servers = self.granting_servers().max(1);
        Ok((0..=servers / 2).map(|offset| (leader + offset) % servers).collect())
    }

    /// Makes the servers write their in-memory data to disk.
    async fn save(&self) -> TrialResult {
        Ok(())
    }

    /// Returns the directories that a backup has to copy.
    fn data_directories(&self) -> Vec<PathBuf> {
        self.all().iter().take(self.data_servers()).map(Server::directory).collect()
    }

    /// Kills a server.
    fn kill(&self, server: usize) -> TrialResult {
        let server = self.all().get(server).ok_or(TrialError::NotApplicable("it has no server"))?;
        Ok(server.kill()?)
    }

    /// Restarts servers, keeping their data on disk.
    async fn restart(&self, servers: &[usize]) -> TrialResult {
        let starting = servers.iter().map(|server| self.all()[*server].restart(Data::Kept));
        futures_util::future::try_join_all(starting).await?;
        Ok(())
    }
}

impl dyn Servers + '_ {
    /// Returns whether the servers elect a leader among themselves, as etcd and ZooKeeper do.
    pub(crate) fn is_consensus_group(&self) -> bool {
        self.leader_says().is_some()
    }
}

/// Returns the index of the server on which `probe` succeeds, waiting for an election to finish.
pub(crate) async fn wait_for_leader(servers: &[Server], probe: &Probe) -> usize {
    loop {
        for (index, server) in servers.iter().enumerate() {
            if probe.succeeds(server.address()).await {
                return index;
            }
        }
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
}

/// Returns the name that logs and reports use for the server at this index. Names count from 1, whereas indexes count
/// from 0.
pub(crate) fn server_name(server: usize) -> String {
    format!("server {}", server + 1)
}
