//! The znode operations of the lock protocol. The client crate sends a request when its future is created, so two
//! requests that are created before the first is awaited share a round trip, and the server handles them in order.
use futures_util::future::try_join_all;
use lock_core::{About, BootTime, Result};
use zookeeper_client::{CreateMode, Error, EventType, Stat};

use crate::protocol::znode_names::{Standing, by_sequence};
use crate::session::{Retry, Session};

/// The result of a write to a claim's znode.
pub(crate) struct Written {
    pub(crate) standing: Standing,
    pub(crate) sent: BootTime,
    /// The children of the lock's znode after the write. `None` if the listing failed.
    pub(crate) children: Option<Vec<String>>,
}

impl Session {
    /// Creates a znode at the end of a queue, and lists the queue. Returns `None` if the lock has no znode.
    pub(crate) async fn enqueue(&self, directory: &str, prefix: &str, about: &About) -> Result<Option<Written>> {
        let path = &format!("{directory}/{prefix}");
        let options = &CreateMode::EphemeralSequential.with_acls(self.acls);
        self.request(Retry::No, |connection| async move {
            let sent = self.clock.now();
            let data = about.to_string();
            let created = connection.client.create(path, data.as_bytes(), options);
            let children = connection.client.list_children(directory);
            let (stat, number) = created.await?;
            self.acknowledged(sent);
            let standing = Standing { session: self.id(), created: stat.czxid, node: format!("{prefix}{number}") };
            Ok(Written { standing, sent, children: children.await.ok() })
        })
        .await
    }

    /// Rewrites a claim's znode, and lists the queue if `list` is set. Returns `None` if the znode is gone.
    pub(crate) async fn renew(
        &self,
        directory: &str,
        own: &Standing,
        about: &About,
        list: bool,
    ) -> Result<Option<Written>> {
        let path = &format!("{directory}/{}", own.node);
        let written = self.request(Retry::Yes, |connection| async move {
            let sent = self.clock.now();
            let data = about.to_string();
            let stat = connection.client.set_data(path, data.as_bytes(), None);
            let children = list.then(|| connection.client.list_children(directory));
            let is_same = stat.await?.czxid == own.created;
            self.acknowledged(sent);
            let children = match children {
                Some(children) => children.await.ok(),
                None => None,
            };
            Ok(is_same.then(|| Written { standing: own.clone(), sent, children }))
        });
        Ok(written.await?.flatten())
    }

    /// Creates a container znode and its ancestors. Returns its `czxid` if this call created it.
    pub(crate) async fn create_container(&self, path: &str) -> Result<Option<i64>> {
        let options = &CreateMode::Container.with_acls(self.acls);
        let created = self.request(Retry::Yes, |connection| async move {
            let mut created = connection.client.create(path, &[], options).await;
            if let (Err(Error::NoNode), Some((parent, _))) = (&created, path.rsplit_once('/')) {
                connection.client.mkdir(parent, options).await?;
                created = connection.client.create(path, &[], options).await;
            }
            match created {
                Err(Error::NodeExists) => Ok(None),
                created => created.map(|(stat, _)| Some(stat.czxid)),
            }
        });
        Ok(created.await?.flatten())
    }

    /// Lists a znode's children. The server may lag behind the others, but not behind this session's earlier requests.
    pub(crate) async fn list(&self, path: &str) -> Result<Vec<String>> {
        let children =
            self.request(Retry::Yes, |connection| async move { connection.client.list_children(path).await });
        Ok(children.await?.unwrap_or_default())
    }

    /// Lists a znode's children as of a time after this call began. This costs a write.
    pub(crate) async fn list_now(&self, path: &str) -> Result<Vec<String>> {
        let children = self.request(Retry::Yes, |connection| async move {
            let barrier = connection.barrier();
            let children = connection.client.list_children(path);
            barrier.await?;
            children.await
        });
        Ok(children.await?.unwrap_or_default())
    }

    /// Returns the claims among the `children` of a lock's znode, oldest first.
    pub(crate) async fn queue(&self, directory: &str, children: Vec<String>) -> Result<Vec<String>> {
        let (mut queue, overflowed) = by_sequence(children);
        let claims = try_join_all(overflowed.into_iter().map(|node| self.look(directory, node))).await?;
        let mut claims = Vec::from_iter(claims.into_iter().flatten().map(|(standing, _)| standing));
        claims.sort_unstable_by_key(|claim| claim.created);
        queue.extend(claims.into_iter().map(|claim| claim.node));
        Ok(queue)
    }

    /// Reads a claim's znode.
    pub(crate) async fn look(&self, directory: &str, node: String) -> Result<Option<(Standing, Vec<u8>)>> {
        let found = self.get(&format!("{directory}/{node}")).await?;
        Ok(found.map(|(data, stat)| (Standing { session: stat.ephemeral_owner, created: stat.czxid, node }, data)))
    }

    pub(crate) async fn get(&self, path: &str) -> Result<Option<(Vec<u8>, Stat)>> {
        self.request(Retry::Yes, |connection| async move { connection.client.get_data(path).await }).await
    }

    /// Deletes a znode, and returns whether it existed.
    pub(crate) async fn delete(&self, path: &str) -> Result<bool> {
        let deleted = self.request(Retry::No, |connection| async move { connection.client.delete(path, None).await });
        Ok(deleted.await?.is_some())
    }

    /// Waits until a znode may be gone. Returns `true` if it is gone and no reconnect can have hidden other changes.
    pub(crate) async fn until_gone(&self, path: &str) -> Result<bool> {
        if self.watch_deletion(path).await? {
            return Ok(true);
        }
        while self.failover.connection().await.is_ok() && matches!(self.watch_deletion(path).await, Ok(false)) {}
        Ok(false)
    }

    /// Waits until a lock's znode may have a claim, or the connection fails.
    pub(crate) async fn until_claimed(&self, directory: &str) -> Result<()> {
        let armed = self.request(Retry::Yes, |connection| async move {
            let (has_changed, watcher) = match connection.client.list_and_watch_children(directory).await {
                Ok((children, watcher)) => (by_sequence(children) != Default::default(), watcher),
                // The server removes an empty container.
                Err(Error::NoNode) => {
                    let (stat, watcher) = connection.client.check_and_watch_stat(directory).await?;
                    (stat.is_some(), watcher)
                }
                Err(error) => return Err(error),
            };
            Ok((!has_changed).then_some((connection, watcher)))
        });
        if let Some((connection, watcher)) = armed.await?.flatten() {
            let _ = connection.response(async { Ok(watcher.changed().await) }).await;
        }
        Ok(())
    }

    /// Returns `true` when the znode is gone, and `false` when the connection fails.
    ///
    /// It watches the znode's children, since a watch on the znode itself would also fire on every extension.
    async fn watch_deletion(&self, path: &str) -> Result<bool> {
        let permit = self.watch_permits.acquire().await;
        let armed = self.request(Retry::Yes, |connection| async move {
            let (_, watcher) = connection.client.list_and_watch_children(path).await?;
            Ok((connection, watcher))
        });
        let Some((connection, watcher)) = armed.await? else { return Ok(true) };
        drop(permit);
        let event = connection.response(async { Ok(watcher.changed().await) }).await;
        Ok(event.is_ok_and(|event| event.event_type == EventType::NodeDeleted))
    }
}
