use std::time::Duration;

use futures_util::future::try_join_all;
use lock_core::{Holder, LockName, Page, Result};
use tokio::time::Instant;

use crate::ZooKeeperBackend;
use crate::nodes::{Standing, lock_name, owner};
use crate::session::Session;

/// How many locks are looked at together.
const AT_ONCE: usize = 128;

/// How many names a page covers. Since each page lists the root again, a page of a large root covers an eighth of it.
const PAGE_NAMES: usize = 1000;

/// After how much time a page ends early, to stay within the caller's timeout on a slow network.
const PAGE_TIME: Duration = Duration::from_millis(500);

pub(crate) async fn inspect(zookeeper: &ZooKeeperBackend, name: &LockName) -> Result<Option<Holder>> {
    let session = &*zookeeper.sessions.any().await?;
    session
        .retry_until_ended(|| async move {
            let children = session.list_now(&zookeeper.directory(name)).await?;
            zookeeper.holder(session, name, children).await
        })
        .await
}

/// Returns a page of the locks whose names begin with `prefix`, in the order of their names.
pub(crate) async fn list(zookeeper: &ZooKeeperBackend, prefix: &str, after: Option<&LockName>) -> Result<Page<Holder>> {
    let session = &*zookeeper.sessions.any().await?;
    session.retry_until_ended(|| zookeeper.page(session, prefix, after)).await
}

/// Who has what.
impl ZooKeeperBackend {
    async fn page(&self, session: &Session, prefix: &str, after: Option<&LockName>) -> Result<Page<Holder>> {
        // This also brings the server up to date for the reads below.
        let nodes = session.list_now(if self.root.is_empty() { "/" } else { &self.root }).await?;
        let is_requested =
            |name: &LockName| name.as_str().starts_with(prefix) && after.is_none_or(|after| name > after);
        let mut names = Vec::from_iter(nodes.iter().filter_map(|node| lock_name(node)).filter(is_requested));
        names.sort_unstable();

        let read = |name| async move { self.holder(session, name, session.list(&self.directory(name)).await?).await };
        let deadline = Instant::now() + PAGE_TIME;
        let size = PAGE_NAMES.max(nodes.len() / 8).min(names.len());
        let mut page = Page::last(Vec::new());
        for batch in names[..size].chunks(AT_ONCE) {
            page.items.extend(try_join_all(batch.iter().map(read)).await?.into_iter().flatten());
            page.next = batch.last().filter(|_| batch.last() != names.last()).cloned();
            if Instant::now() >= deadline {
                break;
            }
        }
        Ok(page)
    }

    async fn holder(&self, session: &Session, name: &LockName, children: Vec<String>) -> Result<Option<Holder>> {
        let Some((first, data)) = self.first(session, name, children).await? else { return Ok(None) };
        let holder = Holder::new(name.clone(), owner(&first.node)).with_token(first.token()?);
        Ok(Some(match String::from_utf8_lossy(&data).parse() {
            Ok(about) => holder.with_about(&about),
            Err(_) => holder,
        }))
    }

    /// Returns the first claim in a lock's queue and its data, starting from a listing of the lock's znode.
    pub(crate) async fn first(
        &self,
        session: &Session,
        name: &LockName,
        mut children: Vec<String>,
    ) -> Result<Option<(Standing, Vec<u8>)>> {
        let directory = self.directory(name);
        loop {
            let Some(first) = session.queue(&directory, children).await?.into_iter().next() else { return Ok(None) };
            // Otherwise it has left the queue meanwhile.
            if let Some(found) = session.look(&directory, first).await? {
                return Ok(Some(found));
            }
            children = session.list(&directory).await?;
        }
    }
}
