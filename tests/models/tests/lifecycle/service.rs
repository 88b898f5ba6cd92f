//! A model of a service that stores one lock, and follows the backend contract.
use std::time::Duration;

use lock_core::{BootTime, Capabilities, Order, OwnerId, TtlPer};

use crate::clock::NEVER;
use crate::lifecycle::ExtendRequest;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) enum Request {
    Acquire { ttl: Duration, may_queue: bool },
    Extend(ExtendRequest),
    Release { unsure: bool },
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) enum Response {
    /// Granted, extended or released.
    Success,
    /// Contended, lost or not held.
    Refusal,
    Rejection,
    Timeout,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) struct Service {
    pub(crate) holder: Option<Entry>,
    /// There are only two claims, so at most one waits.
    pub(crate) waiter: Option<Entry>,
    tombstones: Vec<OwnerId>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Entry {
    pub(crate) owner: OwnerId,
    expires_at: BootTime,
}

impl Service {
    pub(crate) fn expire(&mut self, now: BootTime) {
        self.holder.take_if(|entry| entry.expires_at <= now);
        self.waiter.take_if(|entry| entry.expires_at <= now);
    }

    pub(crate) fn handle(
        &mut self,
        capabilities: &Capabilities,
        now: BootTime,
        owner: OwnerId,
        request: Request,
    ) -> Response {
        let entry =
            |ttl| Entry { owner, expires_at: if capabilities.ttl_per == TtlPer::Session { NEVER } else { now + ttl } };
        let is_own = |entry: &mut Entry| entry.owner == owner;
        match request {
            Request::Acquire { .. } if self.tombstones.contains(&owner) => Response::Refusal,
            Request::Acquire { ttl, may_queue } => {
                self.waiter.take_if(is_own);
                let is_granted = match self.holder {
                    Some(holder) => holder.owner == owner,
                    None => self.waiter.is_none(),
                };
                if is_granted {
                    return self.grant(entry(ttl));
                }
                if may_queue && capabilities.order == Order::Fifo && self.waiter.is_none() {
                    self.waiter = Some(entry(ttl));
                }
                Response::Refusal
            }
            Request::Extend(request) if self.holder.as_mut().is_some_and(is_own) => self.grant(entry(request.ttl)),
            Request::Extend(_) => Response::Refusal,
            Request::Release { unsure } => {
                if unsure && !self.tombstones.contains(&owner) {
                    self.tombstones.push(owner);
                }
                self.waiter.take_if(is_own);
                let released = self.holder.take_if(is_own);
                if released.is_some() { Response::Success } else { Response::Refusal }
            }
        }
    }

    /// Stores or extends a grant, and never shortens one.
    fn grant(&mut self, entry: Entry) -> Response {
        let expires_at = self.holder.map_or(entry.expires_at, |holder| holder.expires_at.max(entry.expires_at));
        self.holder = Some(Entry { expires_at, ..entry });
        Response::Success
    }
}
