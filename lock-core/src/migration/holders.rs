//! Inspects, lists and force-releases the locks of both services.
use std::collections::BTreeMap;

use futures_util::future::try_join;

use super::offset::MARGIN;
use super::record::Record;
use super::services::{ROLES, Services};
use crate::{Backend, Error, FencingToken, Holder, LockName, Page, Release, Result, report_progress};

impl Services {
    /// Returns the holders that `read` finds on the two services.
    pub(super) async fn holders<'a, H, F>(&'a self, read: impl Fn(&'a dyn Backend) -> F) -> Result<Vec<Holder>>
    where
        H: IntoIterator<Item = Holder>,
        F: Future<Output = Result<H>>,
    {
        let (found, record) = try_join(self.on_both(read), self.read_record()).await?;
        Ok(self.merge(found.map(Vec::from_iter), record))
    }

    /// Returns the new service's queue first: a client joins it only after the old service has granted its claim.
    pub(super) async fn queued_claims(&self, name: &LockName) -> Result<Vec<Holder>> {
        let [old, mut queue] = self.on_both(|backend| backend.queued_claims(name)).await?;
        for claim in old {
            if queue.iter().all(|earlier| earlier.owner != claim.owner) {
                queue.push(claim);
            }
        }
        for claim in &mut queue {
            self.id.unmark(claim);
        }
        Ok(queue)
    }

    pub(super) async fn list(&self, prefix: &str, after: Option<&LockName>) -> Result<Page<Holder>> {
        let (pages, record) = try_join(self.on_both(|backend| backend.list(prefix, after)), self.read_record()).await?;
        let (by_name, next) = merge_pages(pages, |holder| &holder.name);
        let items = by_name.into_values().filter_map(|found| self.merge(found, record).into_iter().next());
        Ok(Page { items: items.collect(), next })
    }

    pub(super) async fn list_watermarks(&self, after: Option<&LockName>) -> Result<Page<LockName>> {
        let (by_name, next) = merge_pages(self.on_both(|backend| backend.list_watermarks(after)).await?, |name| name);
        Ok(Page { items: by_name.into_keys().collect(), next })
    }

    /// Ends each grant by its own token. Otherwise the second release could hit the next holder.
    pub(super) async fn force_release(&self, name: &LockName, only: Option<FencingToken>) -> Result<Release> {
        let (found, record) = try_join(self.on_both(|backend| backend.holders(name)), self.read_record()).await?;
        let selected = only.map(|token| self.owner_of(token, &found, record));
        let mut release = Release::NotHeld;
        for (service, holders) in self.both().into_iter().zip(&found) {
            for holder in holders.iter().filter(|holder| selected.is_none_or(|owner| owner == Some(&holder.owner))) {
                let released = service.call(|backend| backend.force_release(name, holder.token)).await;
                if released.map_err(Error::with_possible_effect)? == Release::Released {
                    release = Release::Released;
                }
                report_progress();
            }
        }
        Ok(release)
    }

    /// Returns the holder that has `token` in the current phase, or that received it in an earlier one.
    fn owner_of<'a>(&self, token: FencingToken, found: &'a [Vec<Holder>; 2], record: Record) -> Option<&'a String> {
        let offset_of = |holder: &Holder| token.as_u64().checked_sub(holder.token?.as_u64());
        let in_phase = |record: Record| {
            let [active, _] = record.active_first(found.each_ref());
            active.iter().find(|holder| offset_of(holder) == Some(record.offset))
        };
        // A rollback overwrites the new service's offset. That was a multiple of the margin, and one of the old
        // service's offsets would mean that the token is from there.
        let is_overwritten = |offset: u64| {
            let is_other = [self.id.token_offset, record.offset].iter().all(|old| old.abs_diff(offset) > MARGIN / 2);
            record.switches == 2 && offset.is_multiple_of(MARGIN) && is_other
        };
        let before_rollback = || found[1].iter().find(|holder| offset_of(holder).is_some_and(is_overwritten));
        in_phase(record).or_else(|| in_phase(self.id.record(0))).or_else(before_rollback).map(|holder| &holder.owner)
    }

    /// Returns the active service's holders, and then those that block the lock only on the other service.
    fn merge(&self, [mut old, new]: [Vec<Holder>; 2], record: Record) -> Vec<Holder> {
        // A client has the old service's lock while it waits for a holder that uses only the new one.
        let outsider = new.iter().find(|holder| !self.id.is_marked(holder));
        let is_blocked = |holder: &Holder| outsider.is_some_and(|outsider| outsider.mode.conflicts_with(holder.mode));
        old.retain(|holder| !(self.id.is_marked(holder) && is_blocked(holder)));

        let [mut holders, mut others] = record.active_first([old, new]);
        let [active, inactive] = record.active_first(ROLES);
        let mut has_migrating_holder = false;
        for holder in &mut holders {
            let is_marked = self.id.unmark(holder);
            let is_paired = others.extract_if(.., |other| other.owner == holder.owner).count() > 0;
            has_migrating_holder |= is_marked;
            holder.only_on = (!is_marked && !is_paired).then_some(active);
            holder.token = holder.token.and_then(|token| record.token(token).ok());
        }
        for mut other in others {
            let is_marked = self.id.unmark(&mut other);
            // Otherwise each hand-off could show two holders.
            if !(is_marked && has_migrating_holder) {
                // The offset of the other service is known only while that is the old one, after one switch.
                let token = other.token.filter(|_| !is_marked && record.switches == 1);
                let token = token.and_then(|token| self.id.record(0).token(token).ok());
                holders.push(Holder { token, only_on: Some(inactive), ..other });
            }
        }
        holders
    }
}

/// The items of the old and the new service, by name.
type ByName<T> = BTreeMap<LockName, [Vec<T>; 2]>;

/// Returns the items up to the end of the shorter page, and the cursor for the rest.
fn merge_pages<T>(pages: [Page<T>; 2], name: impl Fn(&T) -> &LockName) -> (ByName<T>, Option<LockName>) {
    let next = pages.iter().filter_map(|page| page.next.clone()).min();
    let mut by_name = ByName::new();
    for (side, page) in pages.into_iter().enumerate() {
        for item in page.items.into_iter().filter(|item| next.as_ref().is_none_or(|next| name(item) <= next)) {
            by_name.entry(name(&item).clone()).or_default()[side].push(item);
        }
    }
    (by_name, next)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_beyond_either_page_are_left_for_the_next() {
        let names = |text: &str| Vec::from_iter(text.split(' ').map(|name| LockName::new(name).unwrap()));
        let cursor = LockName::new("c").unwrap();
        let pages = [Page::last(names("b c e")), Page::and_more(names("a c"), cursor.clone())];
        let (by_name, next) = merge_pages(pages, |name| name);
        assert_eq!((Vec::from_iter(by_name.into_keys()), next), (names("a b c"), Some(cursor)));
    }
}
