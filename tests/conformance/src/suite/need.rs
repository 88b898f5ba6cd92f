//! The requirements of a case, and whether a run meets them.
use std::fmt;

use lock_core::{Capabilities, Notice, Order, Restart, TtlChange};
use lock_record::TokenSource;

use crate::Service;

/// A requirement of a case. If it is not met, the case is skipped and the requirement is reported as the reason.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum Need {
    /// The backend grants the lock to waiters in FIFO order.
    Fifo,
    /// The backend supports force-release.
    ForceRelease,
    /// The backend can list held locks.
    List,
    /// The backend notifies a holder when its lock is lost.
    PushedLoss,
    /// The backend notifies a waiter when the lock becomes available.
    PushedWakeup,
    /// The backend can change the TTL of a held lock.
    TtlChange,
    /// The service has a hook that deletes a held lock: [`Service::with_evict`].
    Evict,
    /// The service has a hook that reads its stored entries: [`Service::with_look`].
    Look,
    /// The service has a hook that injects network faults: [`Service::with_link`].
    Link,
    /// The service has no other users: [`Suite::with_service_in_use`](crate::Suite::with_service_in_use) is not set.
    OwnService,
    /// The suite can spawn child processes and runs in real time:
    /// [`Suite::with_processes`](crate::Suite::with_processes).
    Processes,
    /// The service has a hook that restarts it: [`Service::with_restart`].
    Restart,
    /// Time advances while a thread is blocked: [`Suite::with_paused_time`](crate::Suite::with_paused_time) is not set.
    RealTime,
    /// The backend supports shared locks.
    Shared,
    /// The backend stores watermarks.
    Watermarks,
    /// The store implements `delete`.
    Deletion,
    /// The store's writes survive a restart.
    Durability,
    /// The store's fencing tokens are revisions.
    Revisions,
    /// The store has a hook that injects network faults: [`StoreService::with_link`](crate::StoreService::with_link).
    StoreLink,
    /// The store has a hook that opens a client whose requests the server rejects:
    /// [`StoreService::with_rejected_client`](crate::StoreService::with_rejected_client).
    RejectedClient,
    /// The backend supports detached locks.
    Detach,
}

/// What the backend, the service and the suite's configuration provide to cases.
#[derive(Clone, Debug)]
pub(crate) struct Environment<'a> {
    pub(crate) capabilities: &'a Capabilities,
    pub(crate) service: &'a Service,
    pub(crate) has_processes: bool,
    pub(crate) has_paused_time: bool,
    pub(crate) is_in_use: bool,
    /// Skip reasons that replace the text of a need.
    pub(crate) skip_reasons: &'a [(Need, &'static str)],
}

impl Environment<'_> {
    pub(crate) fn skip_reason(&self, need: Need) -> String {
        match self.skip_reasons.iter().find(|(replaced, _)| *replaced == need) {
            Some((_, reason)) => (*reason).to_owned(),
            None => need.to_string(),
        }
    }
}

impl Need {
    /// Returns `true` if this requirement depends on the backend's [`Capabilities`] rather than on the suite's
    /// configuration.
    pub const fn is_of_the_backend(self) -> bool {
        matches!(
            self,
            Self::Fifo
                | Self::ForceRelease
                | Self::List
                | Self::PushedLoss
                | Self::PushedWakeup
                | Self::TtlChange
                | Self::Shared
                | Self::Watermarks
                | Self::Deletion
                | Self::Durability
                | Self::Revisions
                | Self::Detach
        )
    }

    pub(crate) fn is_met_by(self, environment: &Environment<'_>) -> bool {
        let Environment { capabilities, service, .. } = environment;
        let store = service.store.as_ref();
        match self {
            Self::Fifo => capabilities.order == Order::Fifo,
            Self::ForceRelease => capabilities.can_force_release,
            Self::List => capabilities.can_list,
            Self::PushedLoss => capabilities.loss == Notice::Push,
            Self::PushedWakeup => capabilities.wakeup == Notice::Push,
            Self::TtlChange => capabilities.ttl_change == TtlChange::Any,
            Self::Evict => service.evict.is_some(),
            Self::Look => service.look.is_some(),
            Self::Link => service.link.is_some(),
            Self::OwnService => !environment.is_in_use,
            Self::Processes => environment.has_processes,
            Self::Restart => service.restart.is_some(),
            Self::RealTime => !environment.has_paused_time,
            Self::Shared => capabilities.can_share,
            Self::Watermarks => capabilities.has_watermarks,
            Self::Deletion => store.is_some_and(|store| store.properties().can_delete),
            Self::Durability => capabilities.restart == Restart::Everything,
            Self::Revisions => store.is_some_and(|store| store.properties().tokens == TokenSource::Revision),
            Self::StoreLink => store.is_some_and(|store| store.link.is_some()),
            Self::RejectedClient => store.is_some_and(|store| store.rejected.is_some()),
            Self::Detach => capabilities.can_detach,
        }
    }
}

/// Formats the requirement as a skip reason.
impl fmt::Display for Need {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Fifo => "needs FIFO ordering of waiters",
            Self::ForceRelease => "needs force-release support",
            Self::List => "needs support for listing locks",
            Self::PushedLoss => "needs push notification of lock loss",
            Self::PushedWakeup => "needs push wake-ups for waiters",
            Self::TtlChange => "needs support for changing the TTL of a held lock",
            Self::Evict => "needs the hook Service::with_evict",
            Self::Look => "needs the hook Service::with_look",
            Self::Link => "needs the hook Service::with_link",
            Self::OwnService => "needs a dedicated service",
            Self::Processes => "needs Suite::with_processes and Service::with_address, in real time",
            Self::Restart => "needs the hook Service::with_restart",
            Self::RealTime => "needs real time instead of paused time",
            Self::Shared => "needs support for shared locks",
            Self::Watermarks => "needs support for watermarks",
            Self::Deletion => "needs Properties::can_delete",
            Self::Durability => "needs durable writes",
            Self::Revisions => "needs TokenSource::Revision",
            Self::StoreLink => "needs the hook StoreService::with_link",
            Self::RejectedClient => "needs the hook StoreService::with_rejected_client",
            Self::Detach => "needs support for detached locks",
        })
    }
}
