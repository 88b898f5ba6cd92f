//! Tests that use the crate's internals, or that inspect each call to the store.
mod backend;
mod estimates;
mod record;
pub(crate) mod store;

use std::time::Duration;

use lock_core::{FencingToken, LockName};

use crate::queue::Waiter;
use crate::{Entry, ServerTime};

/// The server's time in all tests.
pub(crate) const NOW: ServerTime = ServerTime(1_000_000_000);

pub(crate) fn ms(millis: u64) -> Duration {
    Duration::from_millis(millis)
}

pub(crate) fn name(text: &str) -> LockName {
    text.parse().unwrap()
}

/// Returns the entry of a reader whose extension is overdue from `due` on.
pub(crate) fn holder(due: ServerTime, deadline: ServerTime) -> Entry {
    Entry {
        owner: "holder".to_owned(),
        shared: true,
        token: FencingToken::MAX,
        deadline,
        about: String::new(),
        due: Some(due),
        latency: None,
        load: None,
    }
}

pub(crate) fn waiter(deadline: ServerTime) -> Waiter {
    Waiter { owner: "waiter".to_owned(), shared: false, ticket: 0, deadline, about: String::new(), load: None }
}
