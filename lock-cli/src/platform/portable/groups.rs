//! Decides which processes belong to the command: the members of its process group and, recursively, the members of the
//! groups that their descendants have created.
//!
//! A process keeps its group when its parent exits. A descendant is therefore missed only if it has moved to another
//! group, and an ancestor that linked it to the command has exited before the first process listing.
use std::collections::{BTreeMap, HashMap};

use crate::process::Process;

/// The command's process groups, by ID.
#[derive(Debug)]
pub(super) struct Groups {
    by_id: BTreeMap<i32, Group>,
}

#[derive(Debug)]
struct Group {
    session: i32,
    /// Whether SIGKILL was sent to the group as a whole.
    is_killed: bool,
}

impl Groups {
    pub(super) const fn new() -> Self {
        Self { by_id: BTreeMap::new() }
    }

    pub(super) fn insert(&mut self, id: i32, session: i32) {
        self.by_id.insert(id, Group { session, is_killed: false });
    }

    pub(super) fn retain(&mut self, exists: impl Fn(i32) -> bool) {
        self.by_id.retain(|id, _| exists(*id));
    }

    pub(super) fn contains(&self, id: i32) -> bool {
        self.by_id.contains_key(&id)
    }

    pub(super) fn mark_killed(&mut self, id: i32) {
        self.by_id.entry(id).and_modify(|group| group.is_killed = true);
    }

    /// Adds the groups that the members' descendants have created.
    pub(super) fn trace(&mut self, listing: &[Process], session_of: impl Fn(i32) -> Option<i32>) {
        let processes: HashMap<i32, &Process> = listing.iter().map(|process| (process.id, process)).collect();
        loop {
            let is_child_of_member =
                |process: &Process| processes.get(&process.parent).is_some_and(|parent| self.contains(parent.group));
            // A descendant can also join an unrelated group, whose members must be spared.
            let is_unrelated =
                |group: i32| group <= 1 || processes.get(&group).is_some_and(|leader| !is_child_of_member(leader));
            let mut in_new_groups = listing.iter().filter(|process| {
                !self.contains(process.group) && is_child_of_member(process) && !is_unrelated(process.group)
            });
            let new_group = in_new_groups.find_map(|process| Some((process.group, session_of(process.id)?)));
            let Some((id, session)) = new_group else { return };
            self.insert(id, session);
        }
    }

    /// Returns the live members of all groups, each represented as a child of `parent`. `listing` is `None` if the
    /// processes could not be listed.
    ///
    /// If no member of a group is listed, the result has one entry for the whole group, with the negated group ID. The
    /// group may still have members, since a listing can miss a process that was being forked. That entry is omitted
    /// only if the listing has succeeded and the group has been killed.
    pub(super) fn members(&self, listing: Option<Vec<Process>>, parent: i32) -> Vec<Process> {
        let mut found = Vec::new();
        for (&id, &Group { session, is_killed }) in &self.by_id {
            let count_before = found.len();
            let members = listing.iter().flatten().filter(|process| process.group == id && !process.is_zombie);
            found.extend(members.map(|member| Process { parent, session, ..member.clone() }));
            let whole = Process { id: -id, parent, group: id, session, ..Process::default() };
            if listing.is_none() {
                found.push(whole);
            } else if found.len() == count_before && !is_killed {
                // The group may consist of zombies that are never reaped. Give the entry an invalid group ID, so that a
                // graceful shutdown does not count it as a member and wait for it forever.
                found.push(Process { group: -1, ..whole });
            }
        }
        found
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn process((id, parent, group): (i32, i32, i32)) -> Process {
        Process { id, parent, group, ..Process::default() }
    }

    fn ids(groups: &Groups, listing: Option<&[Process]>) -> Vec<i32> {
        groups.members(listing.map(<[_]>::to_vec), 9).iter().map(|member| member.id).collect()
    }

    #[test]
    fn the_groups_of_descendants_are_remembered_and_others_are_spared() {
        let mut groups = Groups::new();
        groups.insert(10, 5);
        let command = [(30, 21, 30), (21, 1, 20), (20, 11, 20), (11, 1, 10), (41, 11, 40)];
        let others = [(50, 1, 50), (51, 11, 50), (60, 9, 9), (9, 1, 9)];
        let listing = Vec::from_iter(command.into_iter().chain(others).map(process));
        groups.trace(&listing, |_| Some(5));
        assert_eq!(ids(&groups, Some(&listing)), [11, 21, 20, 30, 41]);
        groups.retain(|id| id == 30);
        assert_eq!(ids(&groups, Some(&[(31, 1, 30), (20, 1, 20)].map(process))), [31]);
    }

    #[test]
    fn a_group_counts_until_it_is_both_killed_and_listed_without_a_live_member() {
        let mut groups = Groups::new();
        groups.insert(10, 5);
        let member = process((11, 1, 10));
        let zombies = [Process { is_zombie: true, ..member.clone() }];
        assert_eq!([None, Some(&[][..]), Some(&zombies)].map(|listing| ids(&groups, listing)), [[-10]; 3]);
        groups.mark_killed(10);
        assert_eq!([ids(&groups, None), ids(&groups, Some(&[member]))], [[-10], [11]]);
        assert!(ids(&groups, Some(&zombies)).is_empty());
    }
}
