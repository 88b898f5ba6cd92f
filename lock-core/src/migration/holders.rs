//! Inspects, lists and force-releases the locks of both services.
use std::collections::BTreeMap;

use futures_util::future::try_join;

use super::record::Record;
use super::services::Services;
use crate::internal::report_progress;
use crate::{Backend, FencingToken, Holder, LockName, Page, Release, Result};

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
        // A holder from before the first switch still has the token of that phase.
        let selected = [record, self.id.record(0)].map(|record| {
            let [active, _] = record.active_first(found.each_ref());
            active.iter().find(|holder| holder.token.is_some_and(|token| record.token(token).ok() == only))
        });
        let is_selected = |holder: &Holder| selected.iter().flatten().any(|selected| selected.owner == holder.owner);
        let mut release = Release::NotHeld;
        for (service, holders) in self.both().into_iter().zip(&found) {
            for holder in holders.iter().filter(|holder| only.is_none() || is_selected(holder)) {
                let released = service.backend.force_release(name, holder.token).await;
                if released.map_err(|error| service.error(error).with_possible_effect())? == Release::Released {
                    release = Release::Released;
                }
                report_progress();
            }
        }
        Ok(release)
    }

    /// Returns the active service's holders, and then those of clients that use only the other service.
    fn merge(&self, found: [Vec<Holder>; 2], record: Record) -> Vec<Holder> {
        let [mut holders, others] = record.active_first(found);
        for holder in &mut holders {
            self.id.unmark(holder);
            holder.token = holder.token.and_then(|token| record.token(token).ok());
        }
        for mut other in others {
            if !self.id.unmark(&mut other) {
                holders.push(Holder { token: None, ..other });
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
