//! Inspects, lists and force-releases the locks of other clients.
use std::time::Duration;

use futures_util::future::try_join_all;
use lock_core::{FencingToken, Holder, LockName, Mode, Page, Release, Result, report_progress};
use tokio::time::Instant;

use crate::ZooKeeperBackend;
use crate::protocol::znode_names::{Standing, lock_name, mode, owner};
use crate::session::Session;

/// How many requests are sent together.
const AT_ONCE: usize = 128;

/// How many names a page covers. Since each page lists the root again, a page of a large root covers an eighth of it.
const PAGE_NAMES: usize = 1000;

/// After how much time a page ends early, to stay within the caller's timeout on a slow network.
const PAGE_TIME: Duration = Duration::from_millis(500);

pub(crate) async fn inspect(zookeeper: &ZooKeeperBackend, name: &LockName) -> Result<Option<Holder>> {
    Ok(first_holders(zookeeper, name, 1).await?.pop())
}

pub(crate) async fn holders(zookeeper: &ZooKeeperBackend, name: &LockName) -> Result<Vec<Holder>> {
    first_holders(zookeeper, name, usize::MAX).await
}

async fn first_holders(zookeeper: &ZooKeeperBackend, name: &LockName, limit: usize) -> Result<Vec<Holder>> {
    let session = &*zookeeper.sessions.any().await?;
    let nodes = session.retry_until_ended(|| async move {
        let children = session.list_now(&zookeeper.directory(name)).await?;
        zookeeper.holding_nodes(session, name, children, limit).await
    });
    nodes.await?.iter().map(|node| holder(name, node)).collect()
}

pub(crate) async fn queued_claims(zookeeper: &ZooKeeperBackend, name: &LockName) -> Result<Vec<Holder>> {
    let session = &*zookeeper.sessions.any().await?;
    let directory = &zookeeper.directory(name);
    let nodes = session.retry_until_ended(|| async move {
        let queue = session.queue(directory, session.list_now(directory).await?).await?;
        read_nodes(session, directory, &queue).await
    });
    nodes.await?.iter().map(|node| holder(name, node)).collect()
}

/// Returns the claims that still exist, with their data.
async fn read_nodes(session: &Session, directory: &str, nodes: &[String]) -> Result<Vec<(Standing, Vec<u8>)>> {
    let mut found = Vec::new();
    for (index, batch) in nodes.chunks(AT_ONCE).enumerate() {
        if index > 0 {
            report_progress();
        }
        let reads = batch.iter().map(|node| session.look(directory, node.clone()));
        found.extend(try_join_all(reads).await?.into_iter().flatten());
    }
    Ok(found)
}

fn holder(name: &LockName, (standing, data): &(Standing, Vec<u8>)) -> Result<Holder> {
    let node = &standing.node;
    let holder = Holder::new(name.clone(), owner(node)).with_token(standing.token()?).with_mode(mode(node));
    Ok(match String::from_utf8_lossy(data).parse() {
        Ok(about) => holder.with_about(&about),
        Err(_) => holder,
    })
}

/// Ends the current grants, or only the one with this token.
pub(crate) async fn force_release(
    zookeeper: &ZooKeeperBackend,
    name: &LockName,
    only: Option<FencingToken>,
) -> Result<Release> {
    let session = zookeeper.sessions.any().await?;
    let children = session.list_now(&zookeeper.directory(name)).await?;
    let mut holders = zookeeper.holding_nodes(&session, name, children, usize::MAX).await?;
    holders.retain(|(holder, _)| only.is_none_or(|only| holder.token().ok() == Some(only)));
    let mut release = Release::NotHeld;
    for batch in holders.chunks(AT_ONCE) {
        let paths = Vec::from_iter(batch.iter().map(|(holder, _)| zookeeper.node(name, &holder.node)));
        if try_join_all(paths.iter().map(|path| session.delete(path))).await?.contains(&true) {
            release = Release::Released;
        }
        report_progress();
    }
    Ok(release)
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

        let read = |name| async move {
            let children = session.list(&self.directory(name)).await?;
            self.holding_nodes(session, name, children, 1).await?.first().map(|node| holder(name, node)).transpose()
        };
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

    /// Returns up to `limit` holders and their data, starting from a listing of the lock's znode. The holders are the
    /// first claim in the queue, and if that is a reader, the readers that follow it.
    async fn holding_nodes(
        &self,
        session: &Session,
        name: &LockName,
        mut children: Vec<String>,
        limit: usize,
    ) -> Result<Vec<(Standing, Vec<u8>)>> {
        let directory = self.directory(name);
        loop {
            let mut queue = session.queue(&directory, children).await?;
            queue.truncate(queue.iter().take_while(|node| mode(node) == Mode::Shared).count().clamp(1, limit));
            let found = read_nodes(session, &directory, &queue).await?;
            // Otherwise they have left the queue meanwhile.
            if queue.is_empty() || !found.is_empty() {
                return Ok(found);
            }
            children = session.list(&directory).await?;
        }
    }
}
