use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures_util::stream::{self, FuturesUnordered};
use futures_util::{FutureExt, StreamExt, TryStreamExt};
use lock_core::{Error, ErrorKind, FencingToken, Holder, LockName, Mode, Result, report_progress};
use lock_redis::parts::{SHARED, StoredGrant};

use crate::RedlockBackend;
use crate::broadcast::responses::Answered;
use crate::error::permanent_error;
use crate::instance::Instance;
use crate::majority::most_common;

/// How many locks a listing inspects concurrently.
const CONCURRENT_INSPECTIONS: usize = 256;

/// Returns the holder that a majority has, or may have. Proposals without a majority are not shown.
pub(crate) async fn inspect<I: Instance>(redlock: &RedlockBackend<I>, name: &LockName) -> Result<Option<Holder>> {
    Ok(holders(redlock, name).await?.into_iter().next())
}

/// Like [`inspect`], but returns all readers, sorted by token.
pub(crate) async fn holders<I: Instance>(redlock: &RedlockBackend<I>, name: &LockName) -> Result<Vec<Holder>> {
    let majority = redlock.majority();
    let enough = |found: &[Answered<Option<StoredGrant>>]| {
        let heard = found.iter().flatten().flatten();
        let silent = found.len() - heard.clone().count();
        let held = most_common(heard.flatten()).map_or(0, |(_, servers)| servers);
        held >= majority || (silent < majority && (held == 0 || held + silent < majority))
    };
    let found = redlock.ask(|member| Arc::clone(&member.instance).inspect(name.clone()), enough, |_| true).await;
    let silent = redlock.silent(&found)?;
    match redlock.holder(found.iter().flatten().flatten().flatten(), silent) {
        Some(stored) if stored.value == SHARED && redlock.can_share() => match Box::pin(readers(redlock, name)).await {
            // One shared lock must not fail a listing for a user that may only read exclusive ones.
            Err(error) if error.kind() == ErrorKind::Denied => {
                Ok(vec![stored.holder(name.clone()).with_mode(Mode::Shared)])
            }
            result => result,
        },
        stored => Ok(Vec::from_iter(stored.map(|stored| stored.holder(name.clone())))),
    }
}

/// Returns the readers that a majority has, or may have if the silent servers have them too.
async fn readers<I: Instance>(redlock: &RedlockBackend<I>, name: &LockName) -> Result<Vec<Holder>> {
    let majority = redlock.majority();
    let enough = |found: &[Answered<Vec<Holder>>]| {
        found.iter().flatten().flatten().count() >= majority && copies(found).all(|copies| copies.len() >= majority)
    };
    let found = redlock.ask(|member| Arc::clone(&member.instance).holders(name.clone()), enough, |_| true).await;
    let silent = redlock.silent(&found)?;
    let held = copies(&found).filter(|copies| copies.len() + silent >= majority);
    // A grant expires when a majority no longer has it.
    Ok(held.map(|copies| copies[copies.len().min(majority) - 1].clone()).collect())
}

/// Returns the servers' copies of each grant, sorted by token, and with the longest remaining time first.
fn copies(found: &[Answered<Vec<Holder>>]) -> impl Iterator<Item = Vec<&Holder>> {
    let mut grants = BTreeMap::<(Option<FencingToken>, &str), Vec<&Holder>>::new();
    for holder in found.iter().flatten().flatten().flatten() {
        grants.entry((holder.token, &holder.owner)).or_default().push(holder);
    }
    grants.into_values().map(|mut copies| {
        copies.sort_unstable_by_key(|holder| Reverse(holder.remaining.unwrap_or(Duration::MAX)));
        copies
    })
}

/// Returns whether a majority confirms that the lock is held with a lower token.
pub(crate) async fn is_held_below<I: Instance>(
    redlock: &RedlockBackend<I>,
    name: &LockName,
    token: FencingToken,
) -> bool {
    let is_below =
        |stored: &Option<StoredGrant>| stored.as_ref().and_then(StoredGrant::token).is_some_and(|held| held < token);
    let majority_is = |below: bool, found: &[Answered<Option<StoredGrant>>]| {
        found.iter().flatten().flatten().filter(|stored| is_below(stored) == below).count() >= redlock.majority()
    };
    let enough = |found: &[_]| majority_is(true, found) || majority_is(false, found);
    majority_is(true, &redlock.ask(|member| Arc::clone(&member.instance).inspect(name.clone()), enough, |_| true).await)
}

/// All holders that [`inspect`] would show, in the order of the locks' names.
///
/// A held lock is on at least one server of any majority, so the remaining scans are cancelled.
pub(crate) async fn list<I: Instance>(redlock: &RedlockBackend<I>, prefix: &str) -> Result<Vec<Holder>> {
    let mut scans = FuturesUnordered::new();
    for member in redlock.members() {
        scans.push(Arc::clone(&member.instance).list(prefix.to_owned()).map(Some));
    }
    let mut scanned = Vec::new();
    while scanned.iter().filter(|scan| matches!(scan, Some(Ok(_)))).count() < redlock.majority()
        && let Some(scan) = scans.next().await
    {
        scanned.push(scan);
    }
    drop(scans);
    scanned.resize(redlock.members.len(), None);
    redlock.silent(&scanned)?;
    let mut by_name = BTreeMap::<LockName, Vec<StoredGrant>>::new();
    for (name, stored) in scanned.into_iter().flatten().flatten().flatten() {
        by_name.entry(name).or_default().push(stored);
    }
    let resolve = |(name, found): (LockName, Vec<StoredGrant>)| async move {
        match redlock.holder(found.iter(), 0).filter(|stored| stored.value != SHARED) {
            Some(stored) => Ok(Some(stored.holder(name))),
            None => inspect(redlock, &name).await.inspect(|_| report_progress()),
        }
    };
    let holders: Vec<Option<Holder>> =
        stream::iter(by_name).map(resolve).buffered(CONCURRENT_INSPECTIONS).try_collect().await?;
    Ok(holders.into_iter().flatten().collect())
}

/// Determining the holder of a lock from the responses of the servers.
impl<I: Instance> RedlockBackend<I> {
    /// How many servers have not answered. An error if they are too many to tell anything.
    pub(crate) fn silent<T>(&self, answered: &[Answered<T>]) -> Result<usize> {
        let silent = answered.iter().filter(|answer| !matches!(answer, Some(Ok(_)))).count();
        if self.members.len() - silent >= self.majority() {
            return Ok(silent);
        }
        let error = permanent_error(answered).cloned().unwrap_or_else(|| {
            let first = answered.iter().flatten().find_map(|response| response.as_ref().err());
            Error::new(ErrorKind::Unavailable, first.map_or_else(|| "no response".to_owned(), Error::to_string))
        });
        Err(error.in_context(format_args!(
            "no quorum: {silent} of {} servers failed or did not respond",
            self.members.len()
        )))
    }

    /// The grant that a majority has, or may have if the silent servers have it too. Then nobody else can get the lock.
    fn holder<'a>(&self, found: impl Iterator<Item = &'a StoredGrant> + Clone, silent: usize) -> Option<StoredGrant> {
        let (most, servers) = most_common(found.clone())?;
        if servers + silent < self.majority() {
            return None;
        }
        // It is over when the majority is.
        let mut left = found.filter(|stored| stored.value == most.value).map(|stored| stored.left).collect::<Vec<_>>();
        left.sort_unstable_by_key(|left| Reverse(left.unwrap_or(Duration::MAX)));
        let left = left[servers.min(self.majority()) - 1];
        Some(StoredGrant { left, ..most.clone() })
    }
}
