//! Finds the holders that have a lock on only one of the two services.
use std::collections::HashSet;

use super::record::Id;
use crate::Holder;

/// The holders of the old and the new service at about the same time.
#[derive(Debug, Default)]
pub(super) struct Snapshot {
    /// Their clients do not have this migration's configuration.
    pub(super) outsiders: [Vec<Holder>; 2],
    /// They have its marker, but no grant on the other service. Either an acquire or a release is in progress, or the
    /// client has another service of the same kind in its configuration.
    pub(super) unpaired: [Vec<Holder>; 2],
}

impl Snapshot {
    pub(super) fn new(holders: [Vec<Holder>; 2], id: &Id) -> Self {
        let owners = holders.each_ref().map(|holders| owners(holders));
        let mut snapshot = Self::default();
        for (side, holders) in holders.into_iter().enumerate() {
            for mut holder in holders {
                if !id.unmark(&mut holder) {
                    snapshot.outsiders[side].push(holder);
                } else if !owners[1 - side].contains(&holder.owner) {
                    snapshot.unpaired[side].push(holder);
                }
            }
        }
        // A client keeps the old service's lock while it waits for an outsider on the new one.
        let blocked: HashSet<_> = snapshot.outsiders[1].iter().map(|holder| &holder.name).collect();
        snapshot.unpaired[0].retain(|holder| !blocked.contains(&holder.name));
        snapshot
    }

    /// Returns the outsiders, and the holders that were already unpaired in the `earlier` snapshot.
    pub(super) fn into_single_holders(mut self, earlier: &Self) -> [Vec<Holder>; 2] {
        for (side, unpaired) in self.unpaired.into_iter().enumerate() {
            let earlier = owners(&earlier.unpaired[side]);
            self.outsiders[side].extend(unpaired.into_iter().filter(|holder| earlier.contains(&holder.owner)));
        }
        self.outsiders
    }
}

fn owners(holders: &[Holder]) -> HashSet<String> {
    holders.iter().map(|holder| holder.owner.clone()).collect()
}
