use std::fmt;
use std::time::Duration;

use crate::LockName;

/// The shortest TTL on any backend. With a shorter TTL, the safety margins for clock error would use up the whole
/// lease.
const TTL_MIN: Duration = Duration::from_millis(10);

/// A backend's guarantees and limits, in machine-readable form. The conformance suite checks every guarantee that can
/// be tested without a failover, a clock jump or an eviction.
///
/// Capabilities depend only on the configuration, so they are available without connecting.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Capabilities {
    /// The scope of mutual exclusion.
    pub scope: Scope,
    /// The assumption behind mutual exclusion, as a lower-case clause that completes "Mutual exclusion holds as long as
    /// ...".
    pub assumption: &'static str,
    /// The clock that expires a grant that is not extended.
    pub expiry_clock: ExpiryClock,
    /// How long a grant may outlive its TTL, as a fixed duration.
    pub expiry_slack: Duration,
    /// How long a grant may outlive its TTL in addition to `expiry_slack`, as a percentage of the TTL. For example, it
    /// is 100 if a restart of the service resets each grant to its full TTL.
    pub expiry_slack_percent: u32,
    /// Whether the TTL applies to each claim or to its session.
    pub ttl_per: TtlPer,
    /// The former name of [`ttl_per`](Self::ttl_per). A backend may declare [`TtlPer::Session`] in either field, and
    /// the client reports it in `ttl_per`.
    #[deprecated(note = "use `ttl_per`; this field is only an input and does not follow `ttl_per`")]
    pub ceiling: TtlPer,
    /// The minimum TTL that a client may request.
    pub ttl_min: Duration,
    /// The maximum TTL that a client may request.
    pub ttl_max: Duration,
    /// The longest TTL that a server with default settings grants. Such a server reduces a longer TTL to this value.
    /// `None` means that it has no such limit.
    pub default_ttl_limit: Option<Duration>,
    /// Whether the TTL of a held lock can change.
    pub ttl_change: TtlChange,
    /// The conditions under which fencing tokens keep increasing.
    pub fencing: Fencing,
    /// The order in which waiting clients acquire a lock.
    pub order: Order,
    /// Whether waiters normally acquire a lock in the order of their arrival, although `order` does not guarantee it.
    pub has_best_effort_order: bool,
    /// How a waiter detects that the lock is available.
    pub wakeup: Notice,
    /// How a holder detects that its grant was removed before it expired.
    pub loss: Notice,
    /// The state that survives a restart of the service.
    pub restart: Restart,
    /// Whether mutual exclusion survives a failover, as long as the [`assumption`](Self::assumption) holds. This may
    /// depend on settings that the preflight [checks](crate::Finding::weaknesses).
    pub is_failover_safe: bool,
    /// Whether a leader that was replaced during a pause can end valid grants when it resumes. That is an exception to
    /// [`is_failover_safe`](Self::is_failover_safe).
    pub has_paused_leader_risk: bool,
    /// Whether mutual exclusion survives a jump of any wall clock.
    pub is_clock_jump_safe: bool,
    /// Whether the configuration accepts a server that evicts held locks.
    pub allows_eviction: bool,
    /// Whether locks can be listed.
    pub can_list: bool,
    /// Whether locks can be force-released.
    pub can_force_release: bool,
    /// Whether locks can be [shared](crate::Lock::shared).
    pub can_share: bool,
    /// Whether the backend stores [watermarks](crate::contract#watermarks), which
    /// a [periodic job](crate::Lock::every) needs.
    pub has_watermarks: bool,
    /// Whether a lock can be [detached](crate::LockGuard::detach): a grant outlives its client, and other clients can
    /// extend and release it. See [Detached locks](crate::contract#detached-locks).
    pub can_detach: bool,
    /// Whether an extension can block, for example to wait for a replica, while the service still handles releases. If
    /// so, the client sends a release without waiting for the claim's pending extension.
    pub extension_may_block: bool,
    /// Whether the service has a lock delay: after any event in which it might have lost locks, it grants no lock for
    /// [`ttl_max`](Self::ttl_max). Mutual exclusion then survives a restart, regardless of [`restart`](Self::restart).
    /// During the delay, an acquire fails with [`Unavailable`](crate::ErrorKind::Unavailable).
    pub has_lock_delay: bool,
    /// Whether some locks can be unavailable while others work. If so, the client sends the first attempt of every call
    /// even during an outage. Otherwise it sends only a few probes during an outage.
    pub is_sharded: bool,
    /// The maximum length of a name. A namespace lowers it.
    #[doc(hidden)]
    pub max_name_bytes: usize,
    /// Whether a failed or pending acquire might hold part of the lock, such as the lock on one of a migration's two
    /// services. If so, the core replaces the claim after an error. It also abandons a slow acquire call once no caller
    /// is waiting for the result.
    pub(crate) has_partial_grants: bool,
    /// The client's takeover delay. Only the client sets this field, never a backend.
    pub(crate) takeover_delay: Option<Duration>,
}

impl Capabilities {
    /// Creates a baseline for `scope`, with best-effort fencing, polling, no ordering and no optional operations. The
    /// TTL range is 100 ms to 24 hours. Set the fields to declare what the backend guarantees.
    pub const fn new(scope: Scope, assumption: &'static str) -> Self {
        Self {
            scope,
            assumption,
            expiry_clock: ExpiryClock::ServerMonotonic,
            expiry_slack: Duration::ZERO,
            expiry_slack_percent: 0,
            ttl_per: TtlPer::Claim,
            #[expect(deprecated)]
            ceiling: TtlPer::Claim,
            ttl_min: Duration::from_millis(100),
            ttl_max: Duration::from_secs(24 * 60 * 60),
            default_ttl_limit: None,
            ttl_change: TtlChange::Any,
            fencing: Fencing::BestEffort,
            order: Order::None,
            has_best_effort_order: false,
            wakeup: Notice::Poll,
            loss: Notice::Poll,
            restart: Restart::Nothing,
            is_failover_safe: false,
            has_paused_leader_risk: false,
            is_clock_jump_safe: false,
            allows_eviction: false,
            can_list: false,
            can_force_release: false,
            can_share: false,
            has_watermarks: false,
            can_detach: false,
            extension_may_block: false,
            has_lock_delay: false,
            is_sharded: false,
            max_name_bytes: LockName::MAX_BYTES,
            has_partial_grants: false,
            takeover_delay: None,
        }
    }

    /// Returns the maximum lifetime of a grant with this TTL, if it is not extended.
    pub fn longest_life(&self, ttl: Duration) -> Duration {
        let proportional_slack = ttl.saturating_mul(self.expiry_slack_percent) / 100;
        ttl.saturating_add(proportional_slack).saturating_add(self.expiry_slack)
    }

    /// Returns the client's [takeover delay](crate::LockClientBuilder::takeover_delay), if it has one.
    pub const fn takeover_delay(&self) -> Option<Duration> {
        self.takeover_delay
    }

    /// Returns the shortest TTL that a client accepts.
    pub(crate) fn shortest_ttl(&self) -> Duration {
        self.ttl_min.max(TTL_MIN)
    }

    /// Copies the values that a backend declared in deprecated fields to the fields that replace them.
    #[expect(deprecated)]
    pub(crate) fn normalized(mut self) -> Self {
        if self.ceiling == TtlPer::Session {
            self.ttl_per = TtlPer::Session;
        }
        self
    }
}

/// The former name of [`TtlPer`].
#[deprecated(note = "use `TtlPer`")]
pub type Ceiling = TtlPer;

/// Serializes each enum as its one-word name, and durations as whole milliseconds.
#[cfg(feature = "serde")]
impl serde::Serialize for Capabilities {
    fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        use serde::ser::SerializeStruct;

        let millis = |duration: Duration| u64::try_from(duration.as_millis()).unwrap_or(u64::MAX);
        let ttl_per = self.clone().normalized().ttl_per;
        let mut fields = serializer.serialize_struct("Capabilities", 27)?;
        fields.serialize_field("scope", self.scope.as_str())?;
        fields.serialize_field("assumption", self.assumption)?;
        fields.serialize_field("expiry_clock", self.expiry_clock.as_str())?;
        fields.serialize_field("expiry_slack_ms", &millis(self.expiry_slack))?;
        fields.serialize_field("expiry_slack_percent", &self.expiry_slack_percent)?;
        fields.serialize_field("ttl_per", ttl_per.as_str())?;
        fields.serialize_field("ttl_min_ms", &millis(self.ttl_min))?;
        fields.serialize_field("ttl_max_ms", &millis(self.ttl_max))?;
        fields.serialize_field("ttl_change", self.ttl_change.as_str())?;
        fields.serialize_field("fencing", self.fencing.as_str())?;
        fields.serialize_field("order", self.order.as_str())?;
        fields.serialize_field("wakeup", self.wakeup.as_str())?;
        fields.serialize_field("loss", self.loss.as_str())?;
        fields.serialize_field("restart", self.restart.as_str())?;
        fields.serialize_field("can_list", &self.can_list)?;
        fields.serialize_field("can_force_release", &self.can_force_release)?;
        fields.serialize_field("can_share", &self.can_share)?;
        fields.serialize_field("has_watermarks", &self.has_watermarks)?;
        fields.serialize_field("can_detach", &self.can_detach)?;
        fields.serialize_field("has_lock_delay", &self.has_lock_delay)?;
        fields.serialize_field("default_ttl_limit_ms", &self.default_ttl_limit.map(millis))?;
        fields.serialize_field("has_best_effort_order", &self.has_best_effort_order)?;
        fields.serialize_field("is_failover_safe", &self.is_failover_safe)?;
        fields.serialize_field("has_paused_leader_risk", &self.has_paused_leader_risk)?;
        fields.serialize_field("is_clock_jump_safe", &self.is_clock_jump_safe)?;
        fields.serialize_field("allows_eviction", &self.allows_eviction)?;
        fields.serialize_field("ceiling", ttl_per.as_str())?;
        fields.end()
    }
}

/// Defines an enum for a field of [`Capabilities`]. Each variant has a one-word name for tables, settings and JSON, and
/// a sentence that describes it.
macro_rules! capability_enum {
    ($(#[$attribute:meta])+ $name:ident { $($variant:ident => $word:literal, $meaning:literal;)+ }) => {
        $(#[$attribute])+
        #[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
        #[non_exhaustive]
        pub enum $name {
            $(#[doc = $meaning] $variant),+
        }

        impl $name {
            /// All values.
            pub const ALL: &[Self] = &[$(Self::$variant),+];

            /// Returns the one-word name that is used in tables, configuration and JSON.
            pub const fn as_str(self) -> &'static str {
                match self {
                    $(Self::$variant => $word),+
                }
            }

            /// Returns a sentence that describes the value. It is the same as the variant's documentation.
            pub const fn meaning(self) -> &'static str {
                match self {
                    $(Self::$variant => $meaning),+
                }
            }
        }

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.pad(self.as_str())
            }
        }
    };
}

capability_enum! {
    /// The scope of mutual exclusion, ordered from narrowest to widest.
    #[derive(PartialOrd, Ord)]
    Scope {
        Process => "process", "Locks are exclusive among the tasks and threads of one process.";
        Host => "host", "Locks are exclusive among the processes on one host.";
        Network => "network", "Locks are exclusive among all clients of the service, on any host.";
    }
}

capability_enum! {
    /// The clock that expires a grant that is not extended.
    ExpiryClock {
        ServerMonotonic => "server-monotonic", "Locks expire by the service's monotonic clock.";
        ServerWall => "server-wall", "Locks expire by the server's wall clock, so a forward jump expires them early.";
        Client => "client", "Locks expire by the requesting client's clock, because the service has none.";
    }
}

capability_enum! {
    /// Whether a TTL applies to a claim or to a session.
    TtlPer {
        Claim => "claim", "Each claim has its own TTL.";
        Session => "session", "Claims share a session and its TTL, so a grant expires only when the whole session is \
            idle.";
    }
}

capability_enum! {
    /// Whether the TTL of a held lock can change.
    TtlChange {
        Any => "any", "An extension can change the TTL of a held lock.";
        Fixed => "fixed", "The TTL is fixed when the lock is acquired.";
    }
}

capability_enum! {
    /// The conditions under which fencing tokens keep increasing. The values are distinct guarantees, not a ranking.
    Fencing {
        BestEffort => "best-effort", "Fencing tokens keep increasing as long as the service's data is not lost or \
            modified externally.";
        Process => "process", "Fencing tokens keep increasing for the lifetime of the process that issues them.";
        ClockAssisted => "clock-assisted", "Fencing tokens keep increasing across restarts and data loss, unless the \
            server's clock is then behind the last token, because it was set back or a former primary's clock was \
            ahead.";
        Durable => "durable", "Fencing tokens keep increasing across restarts, because each is written to disk before \
            it is issued.";
        Quorum => "quorum", "Fencing tokens keep increasing if a minority of the servers fail or restart without \
            their data.";
        Consensus => "consensus", "Fencing tokens keep increasing across any failure that the service's replicated \
            on-disk log survives.";
        DurableClockAssisted => "durable-clock-assisted", "Fencing tokens keep increasing across restarts, because \
            each is written to disk before it is issued, and across data loss, unless the server's clock is then \
            behind the last token.";
    }
}

capability_enum! {
    /// The order in which waiting clients acquire a lock.
    Order {
        None => "none", "Waiters acquire the lock in no particular order.";
        Fifo => "fifo", "Waiters acquire the lock in first-in, first-out order.";
    }
}

capability_enum! {
    /// How a client detects a change at the service.
    Notice {
        Poll => "poll", "The client detects the change by polling.";
        Push => "push", "The service notifies the client of the change.";
    }
}

capability_enum! {
    /// The state that survives a restart of a service, ordered from least to most.
    #[derive(PartialOrd, Ord)]
    Restart {
        Nothing => "nothing", "A restart loses all locks and fencing tokens, which can produce two concurrent \
            holders.";
        Tokens => "tokens", "Fencing tokens keep increasing after a restart, but held locks are lost, which can \
            produce two concurrent holders.";
        TokensNoHolders => "tokens-no-holders", "Fencing tokens keep increasing after a restart, and no holder \
            survives it, because a restart is a reboot of the holders' host.";
        Everything => "everything", "Held locks survive a restart, and fencing tokens keep increasing.";
    }
}
