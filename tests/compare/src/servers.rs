use std::fmt::Debug;
use std::net::SocketAddr;
use std::time::Duration;

use lock_core::async_trait;
use lock_lab::{Data, Probe, Server};

use crate::trouble::{Played, Trouble};

/// The servers of a deployment and the faults that they support. Servers are indexed from 0.
#[async_trait]
pub trait Servers: Debug + Send + Sync {
    /// Returns all servers.
    fn all(&self) -> &[Server];

    /// Returns the lock URL for clients that reach the servers at `addresses`.
    fn url(&self, addresses: &[SocketAddr]) -> String;

    /// Returns the addresses that clients connect to. Defaults to those of all servers.
    fn addresses(&self) -> Vec<SocketAddr> {
        self.all().iter().map(Server::address).collect()
    }

    /// Returns how many servers take part in granting a lock. Defaults to all that clients connect to.
    fn granting_servers(&self) -> usize {
        self.addresses().len()
    }

    /// Returns a TTL that outlasts the recovery from a crash or a failover, if the usual one does not.
    ///
    /// Those scenarios then use it, and partition the holder. Otherwise a lost lock would go unnoticed, because the
    /// holder's lease would end before the next grant.
    fn recovery_ttl(&self) -> Option<Duration> {
        None
    }

    /// Returns a probe that succeeds only on the leader, or `None` if the deployment has no elected leader.
    fn leader_says(&self) -> Option<Probe> {
        None
    }

    /// Steps a server's wall clock forward.
    async fn set_clock_forward(&self, server: usize, by: Duration) -> Played {
        let _ = (server, by);
        Err(Trouble::NotApplicable("its locks do not expire by the wall clock"))
    }

    /// Stops asynchronous replication, so that the primary acknowledges writes that its replicas do not receive.
    /// Returns `false` if the deployment has no asynchronous replication.
    async fn stop_replication(&self) -> Played<bool> {
        Ok(false)
    }

    /// Kills the leader so that another server takes over. Returns the addresses that clients must use from now on, if
    /// they changed.
    async fn fail_over(&self) -> Played<Option<Vec<SocketAddr>>> {
        if self.leader_says().is_none() {
            return Err(Trouble::NotApplicable("it has no failover"));
        }
        self.kill(self.leader().await?)?;
        Ok(None)
    }

    /// Promotes another server while the leader keeps running. Returns the addresses that clients must use from now on,
    /// if they changed.
    async fn hand_over(&self) -> Played<Option<Vec<SocketAddr>>> {
        Err(Trouble::NotApplicable("it has no planned failover"))
    }

    /// Returns the index of the leader, waiting for an election to finish. Returns 0 if the deployment has no elected
    /// leader.
    async fn leader(&self) -> Played<usize> {
        let Some(probe) = self.leader_says() else { return Ok(0) };
        loop {
            for (number, server) in self.all().iter().enumerate() {
                if probe.succeeds(server.address()).await {
                    return Ok(number);
                }
            }
            // There is an election.
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    }

    /// Kills a server.
    fn kill(&self, server: usize) -> Played {
        let server = self.all().get(server).ok_or(Trouble::NotApplicable("it has no server"))?;
        Ok(server.kill()?)
    }

    /// Restarts servers, keeping their data on disk.
    async fn restart(&self, servers: &[usize]) -> Played {
        let starting = servers.iter().map(|server| self.all()[*server].restart(Data::Kept));
        futures_util::future::try_join_all(starting).await?;
        Ok(())
    }
}

/// The name of the server with this number, for people, who count from 1.
pub(crate) fn called(server: usize) -> String {
    format!("server {}", server + 1)
}
