//! Reports the holders of one lock, and lists the held locks.
use std::collections::BTreeMap;
use std::ops::ControlFlow;

use lock_core::internal::ListingLimits;
use lock_core::{Holder, LockName, Mode, Result};

use crate::blocking_calls::{Locks, run_steps};
use crate::config::FileConfig;
use crate::liveness::clock_id::ClockId;
use crate::protocol::lock_state::LockState;
use crate::protocol::{self, live_entries};
use crate::storage::directory_name::{DirectoryKind, directory_name};
use crate::storage::lock_directory::LockDirectory;
use crate::storage::root::{Directories, Root};

/// How many directories one step of a listing examines. Each costs a few system calls.
const STEP: usize = 256;

/// A listing in progress. It reads the root directory once, since a directory cannot be read from a given name on.
pub(crate) struct Listing {
    prefix: String,
    after: Option<LockName>,
    /// `None` before the first step.
    unread: Option<Directories>,
    limits: ListingLimits,
    found: BTreeMap<LockName, Holder>,
}

impl Listing {
    pub(crate) fn new(prefix: &str, after: Option<&LockName>) -> Self {
        let limits = ListingLimits::default();
        Self { prefix: prefix.to_owned(), after: after.cloned(), unread: None, limits, found: BTreeMap::new() }
    }

    /// Examines the next directories. Returns the holders, sorted by name, once none is left.
    pub(crate) fn step(mut self, config: &FileConfig) -> Result<ControlFlow<Vec<Holder>, Self>> {
        let Some(root) = Root::open(config)? else { return Ok(ControlFlow::Break(Vec::new())) };
        let mut unread = match self.unread.take() {
            Some(unread) => unread,
            None => root.directories()?,
        };
        for _ in 0..STEP {
            let Some(directory) = unread.next(&root)? else {
                return Ok(ControlFlow::Break(self.found.into_values().collect()));
            };
            if let Some(holder) = self.wanted_holder(&root, directory) {
                self.limits.count_holder(&holder)?;
                self.found.insert(holder.name.clone(), holder);
            }
        }
        self.unread = Some(unread);
        Ok(ControlFlow::Continue(self))
    }

    fn wanted_holder(&self, root: &Root<'_>, directory: DirectoryKind) -> Option<Holder> {
        match directory {
            DirectoryKind::Lock(name) if self.wants(&name) => listed_holder(root, directory_name(&name), Some(&name)),
            // The directory's name is a hash, and only the records contain the lock's name.
            DirectoryKind::Hashed(hash) => listed_holder(root, hash, None).filter(|holder| self.wants(&holder.name)),
            _ => None,
        }
    }

    fn wants(&self, name: &LockName) -> bool {
        name.as_str().starts_with(&self.prefix) && self.after.as_ref().is_none_or(|after| name > after)
    }
}

/// The read-only operations.
impl Locks {
    pub(crate) fn inspect(&self, name: &LockName) -> Result<Option<Holder>> {
        self.in_directory(name, None, |directory| first_holder(directory, Some(name)))
    }

    pub(crate) fn holders(&self, name: &LockName) -> Result<Vec<Holder>> {
        self.in_directory(name, Vec::new(), |directory| holders(directory, Some(name), usize::MAX))
    }
}

/// Returns a lock's holder for a listing.
///
/// An error is reported as an unknown holder, so that one unreadable lock does not fail the whole listing. Without a
/// `name` to report it under, the unreadable lock is omitted.
fn listed_holder(root: &Root<'_>, directory: String, name: Option<&LockName>) -> Option<Holder> {
    let result = match LockDirectory::open(root, directory) {
        Ok(Some(directory)) => first_holder(&directory, name),
        Ok(None) => return None,
        Err(error) => Err(error),
    };
    match result {
        Ok(holder) => holder,
        Err(error) => name.map(|name| Holder::new(name.clone(), format!("unknown: {error}"))),
    }
}

fn first_holder(directory: &LockDirectory<'_>, name: Option<&LockName>) -> Result<Option<Holder>> {
    Ok(holders(directory, name, 1)?.pop())
}

/// Returns up to `limit` holders of this directory's lock. `name` is needed to report a damaged record.
fn holders(directory: &LockDirectory<'_>, name: Option<&LockName>, limit: usize) -> Result<Vec<Holder>> {
    let here = ClockId::here()?;
    let Some(snapshot) = run_steps(protocol::read_confirmed(directory, here))? else { return Ok(Vec::new()) };
    let holder = match snapshot.state(here) {
        LockState::Shared(group, _) => {
            let readers = run_steps(live_entries::holders(directory, group, limit, snapshot.now, here))?;
            let holders = readers.iter().filter_map(|reader| {
                let remaining = reader.deadline.since(snapshot.now);
                reader.record.holder(Some(remaining))
            });
            return Ok(holders.map(|holder| holder.with_mode(Mode::Shared)).collect());
        }
        LockState::Free(_) => None,
        LockState::Held(record, deadline) => record.holder(Some(deadline.since(snapshot.now))),
        LockState::Unknown(_) => match &snapshot.record {
            Ok(record) => record.holder(None),
            Err(damage) => name.map(|name| {
                let mut holder = Holder::new(name.clone(), format!("unknown: record {} {damage}", snapshot.generation));
                holder.token = snapshot.generation.token().ok();
                holder
            }),
        },
    };
    Ok(Vec::from_iter(holder))
}
