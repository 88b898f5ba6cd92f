use std::fmt;
use std::str::FromStr;

use lock_core::internal::excerpt;
use lock_core::{Capabilities, Fencing, Mode, Order, Scope};

/// A promise that a program needs, such as `fencing:consensus`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Requirement {
    Scope(Scope),
    Fencing(Fencing),
    Order(Order),
    Mode(Mode),
}

impl Requirement {
    /// All requirements.
    pub(crate) fn all() -> impl Iterator<Item = Self> {
        let scopes = Scope::ALL.iter().copied().map(Self::Scope);
        let fencing = Fencing::ALL.iter().copied().map(Self::Fencing);
        let orders = Order::ALL.iter().copied().map(Self::Order);
        scopes.chain(fencing).chain(orders).chain([Mode::Exclusive, Mode::Shared].map(Self::Mode))
    }

    /// Whether a backend keeps this promise, directly or because its own promise includes it.
    pub(crate) fn is_kept_by(self, backend: &Capabilities) -> bool {
        match self {
            Self::Scope(needed) => backend.scope >= needed,
            Self::Fencing(needed) => needed == backend.fencing || includes(backend.fencing, needed),
            Self::Order(needed) => needed == Order::None || needed == backend.order,
            Self::Mode(needed) => needed == Mode::Exclusive || backend.can_share,
        }
    }

    /// What `backend` promises in its place.
    pub(crate) fn instead(self, backend: &Capabilities) -> Self {
        match self {
            Self::Scope(_) => Self::Scope(backend.scope),
            Self::Fencing(_) => Self::Fencing(backend.fencing),
            Self::Order(_) => Self::Order(backend.order),
            Self::Mode(_) => Self::Mode(if backend.can_share { Mode::Shared } else { Mode::Exclusive }),
        }
    }

    pub(crate) fn meaning(self) -> &'static str {
        match self {
            Self::Scope(scope) => scope.meaning(),
            Self::Fencing(fencing) => fencing.meaning(),
            Self::Order(order) => order.meaning(),
            Self::Mode(Mode::Shared) => "Readers can share a lock.",
            Self::Mode(_) => "A lock has one holder at a time.",
        }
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
                Some((aspect @ ("scope" | "fencing" | "order" | "mode"), level)) => {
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
        }
    }
}
