use std::sync::Arc;
use std::time::Duration;

use etcd_client::{GetOptions, KeyValue};
use lock_core::{Claim, Holder, LockName, Result, Watching};
use tokio::time::sleep;

use crate::EtcdBackend;
use crate::connection::Connection;
use crate::connection::watch_multiplexer::Event;

/// The range of the backoff between attempts to create a watch. The first retry is immediate.
const MIN_BACKOFF: Duration = Duration::from_millis(250);
const MAX_BACKOFF: Duration = Duration::from_secs(10);

pub(crate) async fn watch(etcd: &EtcdBackend, claim: &Claim, what: Watching) {
    retry(etcd, &etcd.keys.claim(claim), |connection| async move {
        match what {
            Watching::Grant => etcd.watch_grant(&connection, claim).await,
            _ => etcd.watch_turn(&connection, claim).await,
        }
    })
    .await;
}

pub(crate) async fn watch_holder(etcd: &EtcdBackend, name: &LockName, seen: Option<&Holder>) {
    let queue = &etcd.keys.queue(name);
    retry(etcd, queue, |connection| async move {
        let mut watched = match seen {
            Some(seen) => connection.watches.watch(&format!("{queue}{}", seen.owner)).await?,
            None => connection.watches.watch_for(Event::PutUnder(queue.clone())).await?,
        };
        // Anything that happened before the watch shows now.
        let (claims, _) = etcd.queue(name).await?;
        if claims.first().map(|first| &first.owner) == seen.map(|seen| &seen.owner) {
            watched.has_occurred().await;
        }
        Ok(())
    })
    .await;
}

/// Returns when the event has occurred, or the connection broke. Retries for as long as no watch can be created.
async fn retry<F: Future<Output = Result<()>>>(etcd: &EtcdBackend, key: &str, watch: impl Fn(Arc<Connection>) -> F) {
    let mut backoff = Duration::ZERO;
    loop {
        if let Ok(connection) = etcd.cluster.connection().await
            && (watch(Arc::clone(&connection)).await.is_ok() || connection.watches.has_ended())
        {
            return;
        }
        sleep(backoff).await;
        backoff = (backoff * 2).clamp(MIN_BACKOFF, MAX_BACKOFF);
        // A read refreshes the auth token, and moves on to a member that works.
        let _ = etcd.created(key).await;
    }
}

impl EtcdBackend {
    async fn watch_grant(&self, connection: &Connection, claim: &Claim) -> Result<()> {
        let key = self.keys.claim(claim);
        let mut own = connection.watches.watch(&key).await?;
        // Anything that happened before the watch shows now.
        let created = self.created(&key).await?;
        if created.is_some() && created == claim.token.map(|token| token.as_i64()) {
            own.has_occurred().await;
        }
        Ok(())
    }

    /// Watches the claim's own key and the last conflicting one before it. A watch on the whole queue would wake every
    /// waiter whenever one leaves.
    async fn watch_turn(&self, connection: &Connection, claim: &Claim) -> Result<()> {
        let mut own = connection.watches.watch(&self.keys.claim(claim)).await?;
        let owner = claim.owner.to_string();
        loop {
            let (claims, _) = self.queue(&claim.name).await?;
            let ahead = match claims.iter().position(|entry| entry.owner == owner) {
                Some(position) => position,
                None if claim.place.is_none() => claims.len(),
                // Its place is gone.
                None => return Ok(()),
            };
            let mut conflicting = claims[..ahead].iter().filter(|entry| entry.mode.conflicts_with(claim.mode));
            let Some(last) = conflicting.next_back() else { return Ok(()) };
            let is_only_one = conflicting.next().is_none();
            let key = self.keys.queue(&claim.name) + &last.owner;
            let mut before = connection.watches.watch(&key).await?;
            if self.created(&key).await? != Some(last.revision) {
                continue;
            }
            tokio::select! {
                _ = before.has_occurred() => {}
                _ = own.has_occurred() => return Ok(()),
            }
            // If there were others ahead, it may have left the queue before its turn.
            if is_only_one || connection.watches.has_ended() {
                return Ok(());
            }
        }
    }

    /// When a key was created, if it is there.
    async fn created(&self, key: &str) -> Result<Option<i64>> {
        let found = self.get(&key, GetOptions::new()).await?;
        Ok(found.kvs().first().map(KeyValue::create_revision))
    }
}
