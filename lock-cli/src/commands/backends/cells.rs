//! Formats the capabilities that both the table and the comparison show.
use std::time::Duration;

use humantime::format_duration;
use lock_core::{Capabilities, Order};

use crate::holder;

/// A backend's value for one capability.
pub(super) struct Cell {
    pub(super) value: String,
    /// A sentence that explains the value, or an empty string if the value needs no explanation.
    pub(super) meaning: &'static str,
}

impl Cell {
    pub(super) fn new(value: impl ToString, meaning: &'static str) -> Self {
        Self { value: value.to_string(), meaning }
    }
}

/// Returns the order in which waiters are served.
pub(super) fn order(backend: &Capabilities) -> Cell {
    if backend.order == Order::None && backend.has_best_effort_order {
        let meaning = "Waiters normally acquire the lock in the order of their arrival, without a guarantee.";
        return Cell::new("best effort", meaning);
    }
    Cell::new(backend.order, backend.order.meaning())
}

pub(super) fn ttl_max(backend: &Capabilities) -> String {
    let max = format_duration(backend.ttl_max);
    match backend.default_ttl_limit {
        Some(limit) => format!("{max} ({} on a default server)", format_duration(limit)),
        None => max.to_string(),
    }
}

/// Formats a time in whole milliseconds.
pub(super) fn rounded(time: Duration) -> String {
    format_duration(holder::rounded(time)).to_string()
}
