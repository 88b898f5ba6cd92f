//! Reports the holders of one lock, and lists the held locks.

use lock_core::{Holder, LockName, Mode, Page, Result};

use crate::blocking_calls::{Locks, run_steps};
use crate::liveness::clock_id::ClockId;
use crate::protocol::lock_state::LockState;
use crate::protocol::{self, live_entries};
use crate::storage::directory_name::{DirectoryKind, directory_name};
use crate::storage::lock_directory::LockDirectory;
use crate::storage::root::Root;

/// The number of locks in one page of a listing. Each lock costs a few system calls.
const PAGE_SIZE: usize = 256;

/// The read-only operations.
impl Locks {
    pub(crate) fn inspect(&self, name: &LockName) -> Result<Option<Holder>> {
        self.in_directory(name, None, |directory| first_holder(directory, Some(name)))
    }

    pub(crate) fn holders(&self, name: &LockName) -> Result<Vec<Holder>> {
        self.in_directory(name, Vec::new(), |directory| holders(directory, Some(name), usize::MAX))
    }

    pub(crate) fn list(&self, prefix: &str, after: Option<&LockName>) -> Result<Page<Holder>> {
        let Some(root) = Root::open(&self.config)? else { return Ok(Page::last(Vec::new())) };
        let is_wanted = |name: &LockName| name.as_str().starts_with(prefix) && after.is_none_or(|after| name > after);
        let mut names = Vec::new();
        let mut hashed_holders = Vec::new();
        for directory in root.directories()? {
            match directory {
                DirectoryKind::Lock(name) if is_wanted(&name) => names.push(name),
                // The directory's name is a hash. Read the records now, since only they contain the lock's name, which
                // is needed for filtering and sorting.
                DirectoryKind::Hashed(directory) => {
                    if let Some(holder) = listed_holder(&root, directory, None)
                        && is_wanted(&holder.name)
                    {
                        hashed_holders.push(holder);
                    }
                }
                _ => {}
            }
        }
        names.sort_unstable();
        hashed_holders.sort_unstable_by(|one, other| one.name.cmp(&other.name));

        // Merge the two sorted lists, and stop reading records once there is more than one page.
        let mut hashed_holders = hashed_holders.into_iter().peekable();
        let mut items = Vec::new();
        for name in names {
            while let Some(earlier) = hashed_holders.next_if(|holder| holder.name < name) {
                items.push(earlier);
            }
            if items.len() > PAGE_SIZE {
                break;
            }
            items.extend(listed_holder(&root, directory_name(&name), Some(&name)));
        }
        items.extend(hashed_holders);

        if items.len() <= PAGE_SIZE {
            return Ok(Page::last(items));
        }
        items.truncate(PAGE_SIZE);
        let last = items[PAGE_SIZE - 1].name.clone();
        Ok(Page::and_more(items, last))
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
