//! The ways in which a case can open a store.
use lock_record::Properties;

use super::erased::AnyStore;
use crate::suite::network::Link;

type Open<T> = Box<dyn Fn() -> T + Send + Sync>;

pub(crate) struct StoreHooks {
    pub(crate) open: Open<AnyStore>,
    pub(crate) link: Option<Open<(AnyStore, Link)>>,
    pub(crate) rejected: Option<Open<AnyStore>>,
}

impl StoreHooks {
    pub(crate) fn properties(&self) -> Properties {
        (self.open)().properties()
    }
}
