//! Inspects, lists and force-releases the locks of both services.
use std::collections::{BTreeMap, HashSet};

use futures_util::FutureExt;
use futures_util::future::try_join;

use super::offset::MARGIN;
use super::pair::{Pair, Side};
use super::record::Record;
use super::services::Services;
use crate::backend::{Listed, names_after, read_pages};
use crate::{Backend, Error, FencingToken, Holder, LockName, Page, Release, Result, report_progress};

impl Services {
    /// Returns the holders that `read` finds on the two services.
    pub(super) async fn holders<'a, H, F>(&'a self, read: impl Fn(&'a dyn Backend) -> F) -> Result<Vec<Holder>>
    where
        H: IntoIterator<Item = Holder>,
        F: Future<Output = Result<H>>,
    {
        let found = self.on_both(read).await?.map(Vec::from_iter);
        Ok(self.merge(found, self.read_record_after_holders().await?))
    }

    /// Reads the record that converts the holders' tokens. If it were read concurrently with the holders, it could be
    /// from before a switch, and give a later holder a token that is too low.
    async fn read_record_after_holders(&self) -> Result<Record> {
        report_progress();
        self.read_record().await
    }

    /// Returns the queued claims of both services. Those of the new service come first, because they are further ahead:
    /// a client joins the new service's queue only after the old service has granted its claim.
    pub(super) async fn queued_claims(&self, name: &LockName) -> Result<Vec<Holder>> {
        let Pair { old, new: mut queue } = self.on_both(|backend| backend.queued_claims(name)).await?;
        let mut seen = owners(&queue);
        queue.extend(old.into_iter().filter(|claim| seen.insert(claim.owner.clone())));
        for claim in &mut queue {
            self.id.unmark(claim);
        }
        Ok(queue)
    }

    pub(super) async fn list(&self, prefix: &str, after: Option<&LockName>) -> Result<Page<Holder>> {
        let listings = self.on_both(|backend| {
            read_listing(after, move |after| async move { backend.list(prefix, after.as_ref()).await })
        });
        let listings = listings.await?;
        let record = self.read_record_after_holders().await?;
        let mut by_name = BTreeMap::<LockName, Pair<Vec<Holder>>>::new();
        for (side, holders) in listings.with_sides() {
            for holder in holders {
                by_name.entry(holder.name.clone()).or_default()[side].push(holder);
            }
        }
        let items = by_name.into_values().filter_map(|found| self.merge(found, record).into_iter().next());
        Ok(Page::last(items.collect()))
    }

    pub(super) async fn list_watermarks(&self, after: Option<&LockName>) -> Result<Page<LockName>> {
        let listings = self.on_both(|backend| {
            read_listing(after, move |after| async move { backend.list_watermarks(after.as_ref()).await })
        });
        let Pair { old, new } = listings.await?;
        Ok(names_after(old.into_iter().chain(new), after))
    }

    /// Force-releases the lock on both services. Each request names the token of the grant that it is to end. Otherwise
    /// the request to the second service could end the grant of the next holder.
    pub(super) async fn force_release(&self, name: &LockName, only: Option<FencingToken>) -> Result<Release> {
        let (found, record) = try_join(self.on_both(|backend| backend.holders(name)), self.read_record()).await?;
        let selected_owner = match only {
            None => None,
            Some(token) => match self.owner_of(token, &found, record) {
                Some(owner) => Some(owner),
                None => return Ok(Release::NotHeld),
            },
        };
        let mut release = Release::NotHeld;
        for side in Side::BOTH {
            let service = self.get(side);
            for holder in &found[side] {
                if selected_owner.is_some_and(|owner| *owner != holder.owner) {
                    continue;
                }
                let released = service.call(|backend| backend.force_release(name, holder.token)).await;
                if released.map_err(Error::with_possible_effect)? == Release::Released {
                    release = Release::Released;
                }
                report_progress();
            }
        }
        Ok(release)
    }

    /// Returns the owner ID of the holder that has `token` in the current phase, or that received it in an earlier
    /// phase.
    ///
    /// After a third switch of one migration, only the token in the current phase matches.
    fn owner_of<'a>(&self, token: FencingToken, found: &'a Pair<Vec<Holder>>, record: Record) -> Option<&'a String> {
        // The offset that would turn this holder's stored token into `token`.
        let offset_of = |holder: &Holder| token.as_u64().checked_sub(holder.token?.as_u64());
        let initial_record = self.id.record(0);
        for phase in [record, initial_record] {
            if let Some(holder) = found[phase.active()].iter().find(|holder| offset_of(holder) == Some(phase.offset)) {
                return Some(&holder.owner);
            }
        }
        // After a rollback, `token` may date from the time when the new service was active. The rollback has
        // overwritten the offset of that time, so all that is known is that it was a multiple of `MARGIN`. Accept a
        // holder on the new service whose token differs from `token` by such a multiple. But reject a difference that
        // is close to one of the old service's offsets, because `token` is then from the old service.
        let is_after_rollback = record.switches == 2;
        if !is_after_rollback {
            return None;
        }
        let old_offsets = [self.id.token_offset, record.offset];
        let may_be_overwritten_offset = |offset: u64| {
            offset.is_multiple_of(MARGIN) && old_offsets.iter().all(|old| old.abs_diff(offset) > MARGIN / 2)
        };
        let holder = found.new.iter().find(|holder| offset_of(holder).is_some_and(may_be_overwritten_offset))?;
        Some(&holder.owner)
    }

    /// Returns the active service's holders, and then those that block the lock only on the other service.
    fn merge(&self, found: Pair<Vec<Holder>>, record: Record) -> Vec<Holder> {
        let Pair { mut old, new } = found;
        // A migrating client holds the old service's lock while it waits for a holder that uses only the new service.
        // Such a client is still a waiter, so do not list it as a holder.
        if let Some(outsider) = new.iter().find(|holder| !self.id.is_marked(holder)) {
            let is_waiting = |holder: &Holder| self.id.is_marked(holder) && outsider.mode.conflicts_with(holder.mode);
            old.retain(|holder| !is_waiting(holder));
        }

        let active = record.active();
        let (mut holders, mut others) = match active {
            Side::Old => (old, new),
            Side::New => (new, old),
        };
        let mut unpaired = owners(&others);
        let mut has_migrating_holder = false;
        for holder in &mut holders {
            let is_marked = self.id.unmark(holder);
            let is_paired = unpaired.remove(&holder.owner);
            has_migrating_holder |= is_marked;
            holder.only_on = if is_marked || is_paired { None } else { Some(active.role()) };
            holder.token = holder.token.and_then(|token| record.token(token).ok());
        }
        others.retain(|other| unpaired.contains(&other.owner));
        for mut other in others {
            let is_marked = self.id.unmark(&mut other);
            if is_marked && has_migrating_holder {
                // Omit a migrating client that has only the inactive service's lock. Otherwise each hand-off between
                // two migrating clients could show two holders.
                continue;
            }
            // Converting the token needs the inactive service's offset. That offset is known only after exactly one
            // switch, when the inactive service is the old one and still has its configured offset.
            let token = match other.token {
                Some(token) if !is_marked && record.switches == 1 => self.id.record(0).token(token).ok(),
                _ => None,
            };
            holders.push(Holder { token, only_on: Some(active.other().role()), ..other });
        }
        holders
    }
}

/// Reads the whole listing of one service. If the two listings were merged page by page, the service with the larger
/// pages would have to repeat one of them for each page of the other.
fn read_listing<T: Listed, F: Future<Output = Result<Page<T>>>>(
    after: Option<&LockName>,
    read_page: impl Fn(Option<LockName>) -> F,
) -> impl Future<Output = Result<Vec<T>>> {
    read_pages(after.cloned(), move |after| read_page(after).inspect(|_| report_progress()))
}

pub(super) fn owners(claims: &[Holder]) -> HashSet<String> {
    claims.iter().map(|claim| claim.owner.clone()).collect()
}
