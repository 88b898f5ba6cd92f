use std::fmt;
use std::time::Duration;

/// What a backend promises, in a form that programs read and the conformance suite checks.
///
/// It is known from the configuration alone, before any connection.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Capabilities {
    /// Between whom the lock excludes.
    pub scope: Scope,
    /// The assumption on which exclusion rests, as one sentence for people.
    pub assumption: &'static str,
    /// Whose clock ends a grant that nobody extends.
    pub expiry_clock: ExpiryClock,
    /// How much longer than its ttl a grant may live, whatever the ttl is.
    pub expiry_slack: Duration,
    /// How much longer it may live in addition, in percent of the ttl. For example 100, if a restart gives each grant
    /// its whole ttl again.
    pub expiry_slack_percent: u32,
    /// Whether the ttl belongs to each claim or to its session.
    pub ttl_per: TtlPer,
    /// The former name of [`ttl_per`](Self::ttl_per). A backend may declare [`TtlPer::Session`] in either field, and
    /// the client reports it in `ttl_per`.
    #[deprecated(note = "use `ttl_per`; this field is only an input and does not follow `ttl_per`")]
    pub ceiling: TtlPer,
    /// The shortest ttl that may be asked for.
    pub ttl_min: Duration,
    /// The longest ttl that may be asked for.
    pub ttl_max: Duration,
    /// Whether a held lock's ttl can change.
    pub ttl_change: TtlChange,
    /// How far the growth of fencing tokens can be relied upon.
    pub fencing: Fencing,
    /// In what order waiting clients are served.
    pub order: Order,
    /// How a waiter learns that the way is free.
    pub wakeup: Notice,
    /// How a holder learns that its grant is gone before its ttl is over.
    pub loss: Notice,
    /// What survives a restart of the service.
    pub restart: Restart,
    /// Whether locks can be listed.
    pub can_list: bool,
    /// Whether a lock can be taken away from its holder.
    pub can_force_release: bool,
}

impl Capabilities {
    /// The least that a backend can promise within `scope`. Set the fields for what it promises in addition. The ttl
    /// may be between 100 ms and a day.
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
            ttl_change: TtlChange::Any,
            fencing: Fencing::BestEffort,
            order: Order::None,
            wakeup: Notice::Poll,
            loss: Notice::Poll,
            restart: Restart::Nothing,
            can_list: false,
            can_force_release: false,
        }
    }

    /// How long a grant of `ttl` may live at most if nobody extends it.
    pub fn longest_life(&self, ttl: Duration) -> Duration {
        let share = ttl.saturating_mul(self.expiry_slack_percent) / 100;
        ttl.saturating_add(share).saturating_add(self.expiry_slack)
    }

    /// Applies what a backend declared through deprecated fields.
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

/// For tables and reports: each enum in one word, durations in whole milliseconds.
#[cfg(feature = "serde")]
impl serde::Serialize for Capabilities {
    fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        use serde::ser::SerializeStruct;

        let millis = |duration: Duration| u64::try_from(duration.as_millis()).unwrap_or(u64::MAX);
        let ttl_per = self.clone().normalized().ttl_per;
        let mut fields = serializer.serialize_struct("Capabilities", 17)?;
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
        fields.serialize_field("ceiling", ttl_per.as_str())?;
        fields.end()
    }
}

/// An enum of [`Capabilities`]. Each value has one word for tables, settings and JSON, and a meaning in a sentence.
macro_rules! words {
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

            /// The value in one word, as in tables, settings and JSON.
            pub const fn as_str(self) -> &'static str {
                match self {
                    $(Self::$variant => $word),+
                }
            }

            /// What the value means, for people: the text of its documentation.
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

words! {
    /// Between whom a lock excludes. Greater is wider.
    #[derive(PartialOrd, Ord)]
    Scope {
        Process => "process", "The tasks of one process.";
        Host => "host", "The processes of one host.";
        Network => "network", "All that reach the service, from whatever machine.";
    }
}

words! {
    /// Whose clock ends a grant that nobody extends.
    ExpiryClock {
        ServerMonotonic => "server-monotonic", "A clock of the service that nobody sets.";
        ServerWall => "server-wall", "The service's wall clock: set forward, it ends locks early.";
        Client => "client", "The asking client's: there is no service with a clock of its own.";
    }
}

words! {
    /// What a ttl belongs to.
    TtlPer {
        Claim => "claim", "Each claim has its own.";
        Session => "session", "Several claims share a session and its ttl: a grant ends by itself when no call is made on the session.";
    }
}

words! {
    /// Whether a held lock's ttl can change.
    TtlChange {
        Any => "any", "An extension may ask for another ttl.";
        Fixed => "fixed", "It is fixed at the grant.";
    }
}

words! {
    /// How far the growth of fencing tokens can be relied upon. This is not a ranking: each value is a different
    /// promise.
    Fencing {
        BestEffort => "best-effort", "While the service keeps its memory and nobody touches it.";
        Process => "process", "As long as the process lives that keeps them.";
        ClockAssisted => "clock-assisted", "Over restarts and lost data, while the service's clock does not step back by more than an allowance.";
        Durable => "durable", "Over restarts of the service: a token is on disk before it is given out.";
        Quorum => "quorum", "Over the loss of a minority of the servers.";
        Consensus => "consensus", "Over everything that the service's replicated log survives, which is on disk.";
    }
}

words! {
    /// In what order waiting clients are served.
    Order {
        None => "none", "Any order: who asks at the right moment.";
        Fifo => "fifo", "First in, first out.";
    }
}

words! {
    /// How a change at the service becomes known.
    Notice {
        Poll => "poll", "By asking again.";
        Push => "push", "The service pushes it.";
    }
}

words! {
    /// What survives a restart of the service. Greater is more.
    #[derive(PartialOrd, Ord)]
    Restart {
        Nothing => "nothing", "Nothing: it is a new service, and two may hold the same lock.";
        Tokens => "tokens", "Fencing tokens go on rising, but held locks are forgotten, and two may hold the same one.";
        TokensNoHolders => "tokens-no-holders", "Fencing tokens go on rising, and no holder outlives the service either: one host, one boot.";
        Everything => "everything", "All: held locks, and fencing tokens that go on rising.";
    }
}
