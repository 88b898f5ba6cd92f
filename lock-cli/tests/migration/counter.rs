//! A fenced counter that also records what the lock should have prevented.
use std::collections::HashMap;
use std::time::Duration;

use serde::{Deserialize, Serialize};

/// A read or a write. Each holder sends one of each.
#[derive(Clone, Copy, Debug, Deserialize, Serialize)]
pub(crate) struct Request {
    pub(crate) token: u64,
    /// The end of the holder's lease. All times are since boot, and so comparable between processes.
    pub(crate) deadline: Duration,
    pub(crate) write: Option<u64>,
}

#[derive(Debug, Default)]
pub(crate) struct Counter {
    pub(crate) value: u64,
    pub(crate) writes: u64,
    pub(crate) rejections: u64,
    pub(crate) violations: Vec<String>,
    /// The longest time between two successive writes.
    pub(crate) longest_stall: Duration,
    last_write: Option<Duration>,
    highest_token: u64,
    /// The read of each worker that has yet to write.
    reads: HashMap<usize, Request>,
}

impl Counter {
    /// Returns the value, or `None` if the token is stale.
    pub(crate) fn handle(&mut self, worker: usize, request: Request, now: Duration) -> Option<u64> {
        self.reads.remove(&worker);
        if now < request.deadline {
            if let Some(other) = self.reads.values().find(|other| now < other.deadline) {
                self.violations.push(format!("at {now:?}, {request:?} overlaps {other:?}"));
            }
            if request.token < self.highest_token {
                self.violations.push(format!("at {now:?}, {request:?} is valid but below {}", self.highest_token));
            }
        }
        if request.token < self.highest_token {
            self.rejections += 1;
            return None;
        }
        self.highest_token = request.token;
        match request.write {
            None => drop(self.reads.insert(worker, request)),
            Some(value) => {
                self.value = value;
                self.writes += 1;
                if let Some(last_write) = self.last_write {
                    self.longest_stall = self.longest_stall.max(now - last_write);
                }
                self.last_write = Some(now);
            }
        }
        Some(self.value)
    }

    /// A killed worker is no holder, and a service may notice that before the lease ends.
    pub(crate) fn forget(&mut self, worker: usize) {
        self.reads.remove(&worker);
    }
}
