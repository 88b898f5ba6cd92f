//! Inspects, lists and force-releases the locks of other clients.
use futures_util::future::try_join_all;
use lock_core::internal::ListingLimits;
use lock_core::{FencingToken, Holder, LockName, Mode, Page, Release, Result, report_progress};

use crate::protocol::queue::{Queue, StoredClaim};
use crate::protocol::znode_names::{lock_name, mode, owner, root_path};
use crate::session::Session;

/// How many requests are sent together.
const BATCH_SIZE: usize = 128;

/// Returns the first `limit` holders of a lock.
pub(crate) async fn holders(queue: &Queue<'_>, limit: usize) -> Result<Vec<Holder>> {
    let read = || async { read_holders(queue, queue.list_latest().await?, limit).await };
    let claims = queue.session.retry_until_ended(read).await?;
    claims.iter().map(|claim| holder(queue.name, claim)).collect()
}

pub(crate) async fn queued_claims(queue: &Queue<'_>) -> Result<Vec<Holder>> {
    let read = || async {
        let names = queue.order(queue.list_latest().await?).await?;
        read_claims(queue, &names).await
    };
    let claims = queue.session.retry_until_ended(read).await?;
    claims.iter().map(|claim| holder(queue.name, claim)).collect()
}

/// Ends the grants of all holders, or `only` the grant with that token.
pub(crate) async fn force_release(queue: &Queue<'_>, only: Option<FencingToken>) -> Result<Release> {
    let mut holders = read_holders(queue, queue.list_latest().await?, usize::MAX).await?;
    if let Some(only) = only {
        holders.retain(|holder| holder.znode.token().is_ok_and(|token| token == only));
    }
    let mut release = Release::NotHeld;
    for batch in holders.chunks(BATCH_SIZE) {
        let paths = Vec::from_iter(batch.iter().map(|holder| queue.child_path(&holder.znode.name)));
        let existed = try_join_all(paths.iter().map(|path| queue.session.delete(path))).await?;
        if existed.contains(&true) {
            release = Release::Released;
        }
        report_progress();
    }
    Ok(release)
}

/// Returns the locks whose names begin with `prefix`, in the order of their names. They are one page, since each
/// further page would have to list the whole root again.
pub(crate) async fn list(
    session: &Session,
    root: &str,
    prefix: &str,
    after: Option<&LockName>,
) -> Result<Page<Holder>> {
    // `list_latest` also brings the server up to date, so the reads below do not have to.
    let children = session.list_latest(root_path(root)).await?;
    let is_requested = |name: &LockName| name.as_str().starts_with(prefix) && after.is_none_or(|after| name > after);
    let mut names = Vec::from_iter(children.iter().filter_map(|child| lock_name(child)).filter(is_requested));
    names.sort_unstable();

    let mut limits = ListingLimits::default();
    let mut found = Vec::new();
    for batch in names.chunks(BATCH_SIZE) {
        report_progress();
        let holders = try_join_all(batch.iter().map(|name| first_holder(session, root, name))).await?;
        for holder in holders.into_iter().flatten() {
            limits.count_holder(&holder)?;
            found.push(holder);
        }
    }
    Ok(Page::last(found))
}

async fn first_holder(session: &Session, root: &str, name: &LockName) -> Result<Option<Holder>> {
    let queue = Queue::new(session, root, name);
    let limit = 1;
    let holders = read_holders(&queue, queue.list().await?, limit).await?;
    let Some(first) = holders.first() else { return Ok(None) };
    holder(name, first).map(Some)
}

/// Returns up to `limit` holders and their data. `children` is a listing of the lock's znode.
///
/// The first claim in the queue is a holder. If it is a reader, the readers that directly follow it are holders too.
async fn read_holders(queue: &Queue<'_>, mut children: Vec<String>, limit: usize) -> Result<Vec<StoredClaim>> {
    loop {
        let mut claims = queue.order(children).await?;
        let leading_readers = claims.iter().take_while(|name| mode(name) == Mode::Shared).count();
        claims.truncate(leading_readers.clamp(1, limit));
        let found = read_claims(queue, &claims).await?;
        if claims.is_empty() || !found.is_empty() {
            return Ok(found);
        }
        // All of these holders have left the queue since the listing.
        children = queue.list().await?;
    }
}

/// Returns the claims that still exist, with their data.
async fn read_claims(queue: &Queue<'_>, names: &[String]) -> Result<Vec<StoredClaim>> {
    let mut found = Vec::new();
    for (index, batch) in names.chunks(BATCH_SIZE).enumerate() {
        if index > 0 {
            report_progress();
        }
        let claims = try_join_all(batch.iter().map(|name| queue.read(name.clone()))).await?;
        found.extend(claims.into_iter().flatten());
    }
    Ok(found)
}

fn holder(name: &LockName, claim: &StoredClaim) -> Result<Holder> {
    let StoredClaim { znode, data } = claim;
    let holder = Holder::new(name.clone(), owner(&znode.name)).with_token(znode.token()?).with_mode(mode(&znode.name));
    Ok(match String::from_utf8_lossy(data).parse() {
        Ok(about) => holder.with_about(&about),
        Err(_) => holder,
    })
}
