//! Stores each watermark as a persistent znode, and raises it by compare-and-set on the znode's version.
use lock_core::internal::{names_after, parse_watermark};
use lock_core::{LockName, Page, Result};
use zookeeper_client::{CreateMode, Error, Stat};

use crate::protocol::znode_names::{escape, lock_name, root_path};
use crate::session::pool::SessionPool;
use crate::session::{Retry, Session};

const PREFIX: &str = "%watermark-";

enum WriteOutcome {
    Written,
    /// The znode has changed since it was read.
    Conflict,
    /// The znode or its parent does not exist.
    Missing,
}

pub(crate) async fn raise(sessions: &SessionPool, root: &str, name: &LockName, to: u64) -> Result<u64> {
    let session = &*sessions.any().await?;
    let path = path(root, name);
    let data = to.to_string();
    loop {
        let stored = session.retry_until_ended(|| read(session, &path)).await?;
        let value = match &stored {
            Some((stored_data, _)) => parse_watermark(name, stored_data)?,
            None => 0,
        };
        if value >= to {
            return Ok(value);
        }
        let version = stored.map(|(_, stat)| stat.version);
        match write(session, &path, data.as_bytes(), version).await? {
            WriteOutcome::Written => return Ok(to),
            WriteOutcome::Conflict => {}
            WriteOutcome::Missing => session.create_ancestors(&path).await?,
        }
    }
}

pub(crate) async fn clear(sessions: &SessionPool, root: &str, name: &LockName) -> Result<()> {
    sessions.any().await?.delete(&path(root, name)).await.map(drop)
}

pub(crate) async fn list(sessions: &SessionPool, root: &str, after: Option<&LockName>) -> Result<Page<LockName>> {
    let session = sessions.any().await?;
    let children = session.retry_until_ended(|| session.list_latest(root_path(root))).await?;
    Ok(names_after(children.iter().filter_map(|child| lock_name(child.strip_prefix(PREFIX)?)), after))
}

/// Returns the path of a watermark's znode. The path cannot collide with a lock's znode, since a `%` in a lock's name
/// is escaped.
///
/// Each watermark is a direct child of the root. A separate parent for all watermarks would have the ACL of the client
/// that created it, and would shut out the other identities that share the root.
fn path(root: &str, name: &LockName) -> String {
    format!("{root}/{PREFIX}{}", escape(name))
}

/// Reads a znode. The result reflects every write that completed before this call began.
async fn read(session: &Session, path: &str) -> Result<Option<(Vec<u8>, Stat)>> {
    let read = session.request(Retry::Yes, |connection| async move {
        let barrier = connection.barrier();
        let data = connection.client.get_data(path);
        barrier.await?;
        data.await
    });
    read.await
}

/// Overwrites the znode if it still has this `version`. If `version` is `None`, creates the znode instead.
async fn write(session: &Session, path: &str, data: &[u8], version: Option<i32>) -> Result<WriteOutcome> {
    let options = &CreateMode::Persistent.with_acls(session.acls);
    let write = session.request(Retry::Yes, |connection| async move {
        let written = match version {
            Some(_) => connection.client.set_data(path, data, version).await.map(drop),
            None => connection.client.create(path, data, options).await.map(drop),
        };
        match written {
            Ok(()) => Ok(WriteOutcome::Written),
            Err(Error::BadVersion | Error::NodeExists) => Ok(WriteOutcome::Conflict),
            Err(error) => Err(error),
        }
    });
    Ok(write.await?.unwrap_or(WriteOutcome::Missing))
}
