use lock_core::{Holder, LockName, Mode, Page, Result};

use crate::blocking_calls::{Locks, at_once};
use crate::liveness::clock_id::ClockId;
use crate::protocol::lock_state::LockState;
use crate::protocol::{self, live_entries};
use crate::storage::directory_name::{Named, directory_name};
use crate::storage::lock_directory::LockDirectory;
use crate::storage::root::Root;

/// How many locks one page of a listing has: each costs a few system calls.
const PAGE: usize = 256;

/// Who has what.
impl Locks {
    pub(crate) fn inspect(&self, name: &LockName) -> Result<Option<Holder>> {
        self.in_directory(name, None, |directory| holder(directory, Some(name)))
    }

    pub(crate) fn holders(&self, name: &LockName) -> Result<Vec<Holder>> {
        self.in_directory(name, Vec::new(), |directory| holders(directory, Some(name), usize::MAX))
    }

    pub(crate) fn list(&self, prefix: &str, after: Option<&LockName>) -> Result<Page<Holder>> {
        let Some(root) = Root::open(&self.config)? else { return Ok(Page::last(Vec::new())) };
        let is_wanted = |name: &LockName| name.as_str().starts_with(prefix) && after.is_none_or(|after| name > after);
        let (mut names, mut with_long_names) = (Vec::new(), Vec::new());
        for directory in root.directories()? {
            match directory {
                Named::Lock(name) if is_wanted(&name) => names.push(name),
                // Only the records tell whether these are wanted.
                Named::Hashed(directory) => {
                    let holder = Self::holder_in(&root, directory, None);
                    with_long_names.extend(holder.filter(|holder| is_wanted(&holder.name)));
                }
                _ => {}
            }
        }
        names.sort_unstable();
        with_long_names.sort_unstable_by(|one, other| one.name.cmp(&other.name));
        let mut with_long_names = with_long_names.into_iter().peekable();
        let mut items = Vec::new();
        for name in names {
            while let Some(earlier) = with_long_names.next_if(|holder| holder.name < name) {
                items.push(earlier);
            }
            if items.len() > PAGE {
                break;
            }
            items.extend(Self::holder_in(&root, directory_name(&name), Some(&name)));
        }
        items.extend(with_long_names);
        if items.len() <= PAGE {
            return Ok(Page::last(items));
        }
        items.truncate(PAGE);
        let last = items[PAGE - 1].name.clone();
        Ok(Page::and_more(items, last))
    }

    /// Who holds the lock of one directory among many. One that can't be read must not hide the others.
    fn holder_in(root: &Root<'_>, directory: String, name: Option<&LockName>) -> Option<Holder> {
        let found = LockDirectory::open(root, directory);
        let found = found.and_then(|found| found.map_or(Ok(None), |directory| holder(&directory, name)));
        found.unwrap_or_else(|error| name.map(|name| Holder::new(name.clone(), format!("unknown: {error}"))))
    }
}

fn holder(directory: &LockDirectory<'_>, name: Option<&LockName>) -> Result<Option<Holder>> {
    Ok(holders(directory, name, 1)?.pop())
}

/// Returns up to `limit` holders of this directory's lock, as far as its records tell.
fn holders(directory: &LockDirectory<'_>, name: Option<&LockName>, limit: usize) -> Result<Vec<Holder>> {
    let here = ClockId::here()?;
    let Some(seen) = at_once(protocol::look(directory, here))? else { return Ok(Vec::new()) };
    Ok(Vec::from_iter(match seen.state(here) {
        LockState::Shared(group, _) => {
            let readers = at_once(live_entries::holders(directory, group, limit, seen.now, here))?;
            let holders = readers.iter().filter_map(|it| it.record.holder(Some(it.deadline.since(seen.now))));
            return Ok(holders.map(|holder| holder.with_mode(Mode::Shared)).collect());
        }
        LockState::Free(_) => None,
        LockState::Held(record, deadline) => record.holder(Some(deadline.since(seen.now))),
        LockState::Unknown(_) => match &seen.record {
            Ok(record) => record.holder(None),
            Err(damage) => name.map(|name| {
                let mut holder = Holder::new(name.clone(), format!("unknown: record {} {damage}", seen.generation));
                holder.token = seen.generation.token().ok();
                holder
            }),
        },
    }))
}
