//! Flaws in how readers and writers wait for each other.
use std::collections::{HashMap, HashSet};
use std::future::pending;

use lock_core::{
    Attempt, Backend, Claim, Contention, Extension, LockName, Mode, OwnerId, Release, Result, Watching, async_trait,
};

use crate::mutant::{Flaw, SharedState, mutants};
use crate::remote::Remote;

mutants! {
    IgnoresAWaitingWriter: "shared_client::a_writer_acquires_under_a_stream_of_readers",
    StopsExtensionsForAWaitingWriter: "shared_waiting::a_waiting_writer_blocks_new_readers_but_not_extensions",
    KeepsTheEntryOfAWriterThatGaveUp: "shared_waiting::a_writer_that_gives_up_leaves_no_trace",
    WaitsForALaterWriter: "shared_waiting::a_queue_of_writer_reader_and_writer_drains",
    NotifiesOnlyOneReader: "shared_waiting::all_readers_are_notified_after_a_writer",
}

/// A writer does not queue behind readers.
#[derive(Clone, Default)]
struct IgnoresAWaitingWriter;

#[async_trait]
impl Flaw for IgnoresAWaitingWriter {
    async fn try_acquire(&self, remote: &Remote, claim: &Claim) -> Result<Attempt> {
        let mut claim = claim.clone();
        let holder = remote.inspect(&claim.name).await?;
        if holder.is_some_and(|holder| holder.mode != Mode::Exclusive) {
            claim.may_queue = false;
        }
        remote.try_acquire(&claim).await
    }
}

/// Records the lock of each waiting writer.
#[derive(Clone, Default)]
struct WaitingWriters {
    locks: SharedState<HashMap<OwnerId, LockName>>,
}

impl WaitingWriters {
    fn block(&self, claim: &Claim) -> bool {
        claim.mode == Mode::Shared && self.locks.lock().values().any(|name| *name == claim.name)
    }

    async fn try_acquire(&self, remote: &Remote, claim: &Claim) -> Result<Attempt> {
        let attempt = remote.try_acquire(claim).await?;
        if claim.mode == Mode::Exclusive && claim.may_queue && matches!(attempt, Attempt::Contended(_)) {
            self.locks.lock().insert(claim.owner, claim.name.clone());
        } else {
            self.locks.lock().remove(&claim.owner);
        }
        Ok(attempt)
    }
}

#[derive(Clone, Default)]
struct StopsExtensionsForAWaitingWriter {
    writers: WaitingWriters,
}

#[async_trait]
impl Flaw for StopsExtensionsForAWaitingWriter {
    async fn try_acquire(&self, remote: &Remote, claim: &Claim) -> Result<Attempt> {
        self.writers.try_acquire(remote, claim).await
    }

    async fn extend(&self, remote: &Remote, claim: &Claim) -> Result<Extension> {
        if self.writers.block(claim) { Ok(Extension::Lost) } else { remote.extend(claim).await }
    }
}

#[derive(Clone, Default)]
struct KeepsTheEntryOfAWriterThatGaveUp;

#[async_trait]
impl Flaw for KeepsTheEntryOfAWriterThatGaveUp {
    async fn release(&self, remote: &Remote, claim: &Claim) -> Result<Release> {
        let has_readers = remote.inspect(&claim.name).await?.is_some_and(|holder| holder.mode == Mode::Shared);
        if has_readers && claim.mode == Mode::Exclusive { Ok(Release::NotHeld) } else { remote.release(claim).await }
    }
}

/// A reader waits for every writer in the queue, even one behind it.
#[derive(Clone, Default)]
struct WaitsForALaterWriter {
    writers: WaitingWriters,
}

#[async_trait]
impl Flaw for WaitsForALaterWriter {
    async fn try_acquire(&self, remote: &Remote, claim: &Claim) -> Result<Attempt> {
        if self.writers.block(claim) {
            return Ok(Attempt::Contended(Contention::new()));
        }
        self.writers.try_acquire(remote, claim).await
    }
}

#[derive(Clone, Default)]
struct NotifiesOnlyOneReader {
    notified: SharedState<HashSet<LockName>>,
}

#[async_trait]
impl Flaw for NotifiesOnlyOneReader {
    async fn watch(&self, remote: &Remote, claim: &Claim, what: Watching) {
        remote.watch(claim, what).await;
        if claim.mode != Mode::Shared {
            return;
        }
        let is_first_reader = self.notified.lock().insert(claim.name.clone());
        if !is_first_reader {
            pending().await
        }
    }
}
