use std::fmt;
use std::str::FromStr;

use lock_core::internal::excerpt;
use lock_core::{Capabilities, Fencing, Mode, Order, Restart, Scope};

/// A promise that a program needs, such as `fencing:consensus`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Requirement {
    Scope(Scope),
    Fencing(Fencing),
    Order(Order),
    Mode(Mode),
    Exclusion(Exclusion),
}

/// The failures of the service that produce no second holder, from fewest to most.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Exclusion {
    BestEffort,
    Restart,
    DataLoss,
}

impl Exclusion {
    const ALL: [Self; 3] = [Self::BestEffort, Self::Restart, Self::DataLoss];

    fn of(backend: &Capabilities) -> Self {
        match backend.restart {
            _ if backend.has_lock_delay => Self::DataLoss,
            Restart::TokensNoHolders | Restart::Everything => Self::Restart,
            _ => Self::BestEffort,
        }
    }
}

impl Requirement {
    /// All requirements.
    pub(crate) fn all() -> impl Iterator<Item = Self> {
        let scopes = Scope::ALL.iter().copied().map(Self::Scope);
        let fencing = Fencing::ALL.iter().copied().map(Self::Fencing);
        let orders = Order::ALL.iter().copied().map(Self::Order);
        let modes = [Mode::Exclusive, Mode::Shared].map(Self::Mode);
        scopes.chain(fencing).chain(orders).chain(modes).chain(Exclusion::ALL.map(Self::Exclusion))
    }

    /// Whether a backend keeps this promise, directly or because its own promise includes it.
    pub(crate) fn is_kept_by(self, backend: &Capabilities) -> bool {
        match self {
            Self::Scope(needed) => backend.scope >= needed,
            Self::Fencing(needed) => needed == backend.fencing || includes(backend.fencing, needed),
            Self::Order(needed) => needed == Order::None || needed == backend.order,
            Self::Mode(needed) => needed == Mode::Exclusive || backend.can_share,
            Self::Exclusion(needed) => Exclusion::of(backend) >= needed,
        }
    }

    /// What `backend` promises in its place.
    pub(crate) fn instead(self, backend: &Capabilities) -> Self {
        match self {
            Self::Scope(_) => Self::Scope(backend.scope),
            Self::Fencing(_) => Self::Fencing(backend.fencing),
            Self::Order(_) => Self::Order(backend.order),
            Self::Mode(_) => Self::Mode(if backend.can_share { Mode::Shared } else { Mode::Exclusive }),
            Self::Exclusion(_) => Self::Exclusion(Exclusion::of(backend)),
        }
    }

    pub(crate) fn meaning(self) -> &'static str {
        match self {
            Self::Scope(scope) => scope.meaning(),
            Self::Fencing(fencing) => fencing.meaning(),
            Self::Order(order) => order.meaning(),
            Self::Mode(Mode::Shared) => "Readers can share a lock.",
            Self::Mode(_) => "A lock has one holder at a time.",
            Self::Exclusion(Exclusion::BestEffort) => "A restart of the service can produce two concurrent holders.",
            Self::Exclusion(Exclusion::Restart) => "A restart produces no second holder, but a loss of data can.",
            Self::Exclusion(Exclusion::DataLoss) => "Neither a restart nor a loss of data produces a second holder.",
        }
    }

    /// Returns a backend that provides this only with an option.
    pub(crate) fn provider_with_option(self) -> Option<&'static str> {
        matches!(self, Self::Exclusion(_)).then_some("redis with lock_delay")
    }
}

/// Whether one promise includes the other.
fn includes(promised: Fencing, needed: Fencing) -> bool {
    match needed {
        Fencing::BestEffort => true,
        Fencing::Process => promised != Fencing::BestEffort,
        // A replicated log is on disk before it answers, and survives the loss of a minority.
        Fencing::Durable => matches!(promised, Fencing::Consensus | Fencing::DurableClockAssisted),
        Fencing::Quorum => promised == Fencing::Consensus,
        Fencing::ClockAssisted => promised == Fencing::DurableClockAssisted,
        // No other promise covers lost data.
        _ => false,
    }
}

impl FromStr for Requirement {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        Self::all().find(|requirement| requirement.to_string() == text).ok_or_else(|| {
            let known = Self::all().map(|requirement| requirement.to_string()).collect::<Vec<_>>().join(", ");
            let shown = match text.split_once(':') {
                Some((aspect @ ("scope" | "fencing" | "order" | "mode" | "exclusion"), level)) => {
                    format!("{aspect}:{}", excerpt(level))
                }
                _ => excerpt(text),
            };
            format!("invalid requirement \"{shown}\": expected one of {known}")
        })
    }
}

impl fmt::Display for Requirement {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Scope(scope) => write!(f, "scope:{scope}"),
            Self::Fencing(fencing) => write!(f, "fencing:{fencing}"),
            Self::Order(order) => write!(f, "order:{order}"),
            Self::Mode(mode) => write!(f, "mode:{mode}"),
            Self::Exclusion(Exclusion::BestEffort) => f.write_str("exclusion:best-effort"),
            Self::Exclusion(Exclusion::Restart) => f.write_str("exclusion:restart"),
            Self::Exclusion(Exclusion::DataLoss) => f.write_str("exclusion:data-loss"),
        }
    }
}
