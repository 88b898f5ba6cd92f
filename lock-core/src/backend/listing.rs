//! Reads a listing to its end, and refuses one that never ends or would exhaust the memory.
use std::collections::HashSet;

use crate::{Error, ErrorKind, Holder, LockName, Page, Result};

const MAX_MIB: usize = 256;

/// About how much memory an item needs beside its text.
const ITEM_OVERHEAD: usize = 200;

/// The limits of one listing. A backend that reads several responses for one page needs its own.
#[derive(Debug, Default)]
pub struct ListingLimits {
    bytes: usize,
    cursors: HashSet<Vec<u8>>,
}

impl ListingLimits {
    /// Counts an item with this much text.
    ///
    /// # Errors
    ///
    /// [`Denied`](ErrorKind::Denied) if the listing has become too large.
    pub fn count(&mut self, text_bytes: usize) -> Result<()> {
        self.bytes += ITEM_OVERHEAD + text_bytes;
        if self.bytes > MAX_MIB << 20 {
            let message = format!("listing too large: the limit is {MAX_MIB} MiB; use a longer prefix, or clean up");
            return Err(Error::new(ErrorKind::Denied, message));
        }
        Ok(())
    }

    /// Counts a holder.
    ///
    /// # Errors
    ///
    /// As for [`count`](Self::count).
    pub fn count_holder(&mut self, holder: &Holder) -> Result<()> {
        let texts = [Some(holder.name.as_str()), Some(&holder.owner), holder.host.as_deref(), holder.label.as_deref()];
        self.count(texts.into_iter().flatten().map(str::len).sum())
    }

    /// Checks the cursor of the next page. It counts as an item, so that even a listing of empty pages ends.
    ///
    /// # Errors
    ///
    /// [`Unexpected`](ErrorKind::Unexpected) if the cursor has occurred before. Otherwise as for
    /// [`count`](Self::count).
    pub fn follow(&mut self, cursor: impl AsRef<[u8]>) -> Result<()> {
        let cursor = cursor.as_ref();
        if !self.cursors.insert(cursor.to_vec()) {
            let message = "the listing did not advance: the server repeated a page; check any cache or proxy before it";
            return Err(Error::new(ErrorKind::Unexpected, message));
        }
        self.count(cursor.len())
    }
}

/// An item of a [`Page`].
pub(crate) trait Listed {
    fn count_in(&self, limits: &mut ListingLimits) -> Result<()>;
}

impl Listed for Holder {
    fn count_in(&self, limits: &mut ListingLimits) -> Result<()> {
        limits.count_holder(self)
    }
}

impl Listed for LockName {
    fn count_in(&self, limits: &mut ListingLimits) -> Result<()> {
        limits.count(self.as_str().len())
    }
}

/// Reads all pages that follow `after`. `read_page` receives the cursor of each page.
pub(crate) async fn read_pages<T: Listed, F: Future<Output = Result<Page<T>>>>(
    mut after: Option<LockName>,
    read_page: impl Fn(Option<LockName>) -> F,
) -> Result<Vec<T>> {
    let mut limits = ListingLimits::default();
    let mut found = Vec::new();
    loop {
        let page = read_page(after.clone()).await?;
        for item in page.items {
            item.count_in(&mut limits)?;
            found.push(item);
        }
        let Some(next) = page.next else { return Ok(found) };
        if after.is_some_and(|after| next <= after) {
            let message = format!("the lock listing did not advance: the backend returned the cursor {next:?}");
            return Err(Error::new(ErrorKind::Unexpected, message));
        }
        next.count_in(&mut limits)?;
        after = Some(next);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cycle_of_cursors_is_refused() {
        let mut limits = ListingLimits::default();
        for cursor in ["b", "a", "c"] {
            limits.follow(cursor).unwrap();
        }
        assert_eq!(limits.follow("a").unwrap_err().kind(), ErrorKind::Unexpected);
    }

    #[test]
    fn there_is_room_for_900_000_usual_locks() {
        let mut holder = Holder::new(LockName::new("orders/eu-west/1234567").unwrap(), "0".repeat(32));
        holder.host = Some("orders-5d9c7b6f4d-x7k2p".to_owned());
        let mut limits = ListingLimits::default();
        let room = (0..2_000_000).take_while(|_| limits.count_holder(&holder).is_ok()).count();
        assert!((900_000..1_000_000).contains(&room), "{room}");
    }

    #[tokio::test]
    async fn endless_empty_pages_are_refused() {
        let read_page = async |after: Option<LockName>| {
            let number = after.map_or(0, |after| after.as_str()[..9].parse::<u32>().unwrap());
            let next = format!("{:09}{}", number + 1, "a".repeat(500));
            Ok(Page::<Holder>::and_more(Vec::new(), LockName::new(next)?))
        };
        let error = read_pages(None, read_page).await.unwrap_err();
        assert!(error.to_string().contains("the limit is 256 MiB"), "{error}");
    }
}
