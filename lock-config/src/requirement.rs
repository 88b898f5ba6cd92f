//! The entries of the field `require`, and whether a backend and its server meet them.
use std::collections::BTreeSet;
use std::fmt;
use std::str::FromStr;

use lock_core::internal::excerpt;
use lock_core::{Capabilities, Error, ErrorKind, Fencing, Finding, Mode, Order, Restart, Scope, Weakness};

/// The value of `Finding::check` in findings about requirements.
const CHECK: &str = "require";

/// A guarantee that a program needs, such as `fencing:consensus`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Requirement {
    Scope(Scope),
    Fencing(Fencing),
    /// Tokens keep increasing across a restart, by whatever means.
    FencingAcrossRestart,
    Order(Order),
    Mode(Mode),
    /// Locks can be detached, and resumed with a ticket.
    Detached,
    Exclusion(Exclusion),
}

/// A fault that must not produce a second holder.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Exclusion {
    BestEffort,
    Restart,
    Failover,
    ClockJump,
    DataLoss,
}

impl Exclusion {
    pub(crate) const FAULTS: [Self; 4] = [Self::Restart, Self::Failover, Self::ClockJump, Self::DataLoss];

    fn as_str(self) -> &'static str {
        match self {
            Self::BestEffort => "best-effort",
            Self::Restart => "restart",
            Self::Failover => "failover",
            Self::ClockJump => "clock-jump",
            Self::DataLoss => "data-loss",
        }
    }

    pub(crate) fn is_met_by(self, backend: &Capabilities) -> bool {
        match self {
            Self::BestEffort => true,
            Self::Restart => backend.has_lock_delay || backend.restart >= Restart::TokensNoHolders,
            Self::Failover => backend.is_failover_safe,
            Self::ClockJump => backend.is_clock_jump_safe,
            // A lock delay covers data loss, but an eviction does not trigger the delay, so eviction must be ruled out
            // too.
            Self::DataLoss => backend.has_lock_delay && !backend.allows_eviction,
        }
    }
}

impl Requirement {
    pub(crate) fn all() -> impl Iterator<Item = Self> {
        let scopes = Scope::ALL.iter().copied().map(Self::Scope);
        let fencing = Fencing::ALL.iter().copied().map(Self::Fencing).chain([Self::FencingAcrossRestart]);
        let orders = Order::ALL.iter().copied().map(Self::Order);
        let modes = [Mode::Exclusive, Mode::Shared].map(Self::Mode).into_iter().chain([Self::Detached]);
        let exclusion = [Exclusion::BestEffort].into_iter().chain(Exclusion::FAULTS).map(Self::Exclusion);
        scopes.chain(fencing).chain(orders).chain(modes).chain(exclusion)
    }

    /// Returns whether a backend declares this guarantee, or a stronger guarantee that includes it.
    pub(crate) fn is_met_by(self, backend: &Capabilities) -> bool {
        match self {
            Self::Scope(needed) => backend.scope >= needed,
            Self::Fencing(needed) => needed == backend.fencing || includes(backend.fencing, needed),
            Self::FencingAcrossRestart => backend.restart >= Restart::Tokens,
            Self::Order(needed) => needed == Order::None || needed == backend.order,
            Self::Mode(needed) => needed == Mode::Exclusive || backend.can_share,
            Self::Detached => backend.can_detach,
            Self::Exclusion(needed) => needed.is_met_by(backend),
        }
    }

    /// Returns whether a server with this weakness lacks the guarantee, whatever its backend declares.
    pub(crate) fn is_defeated_by(self, weakness: Weakness) -> bool {
        use Fencing::{BestEffort, Consensus, Durable, DurableClockAssisted, Process, Quorum};

        match (weakness, self) {
            (Weakness::LostWrites, Self::Exclusion(fault)) => fault == Exclusion::Restart,
            (Weakness::LostWrites, Self::Fencing(needed)) => {
                matches!(needed, Durable | DurableClockAssisted | Consensus)
            }
            (Weakness::TokenReset, Self::Fencing(needed)) => !matches!(needed, BestEffort | Process),
            (Weakness::TokenReset, Self::FencingAcrossRestart) => true,
            (Weakness::UnsafeFailover, Self::Exclusion(fault)) => fault == Exclusion::Failover,
            (Weakness::SingleServer, Self::Fencing(needed)) => matches!(needed, Quorum | Consensus),
            (Weakness::Eviction, Self::Exclusion(fault)) => fault == Exclusion::DataLoss,
            (Weakness::NoSharedLocks, Self::Mode(mode)) => mode == Mode::Shared,
            _ => false,
        }
    }

    /// Returns the condition on the servers' clocks under which `backend` meets the requirement, if there is one.
    fn clock_condition(self, backend: &Capabilities) -> Option<&'static str> {
        match self {
            // A takeover delay does not lift this condition, since its marks are lost together with the locks.
            Self::Exclusion(Exclusion::Restart | Exclusion::DataLoss) if backend.has_lock_delay => {
                Some("no server's clock is set forward during a lock delay")
            }
            Self::Exclusion(Exclusion::Failover) if !backend.is_clock_jump_safe => Some("the servers' clocks agree"),
            _ => None,
        }
    }

    /// Explains why a `backend` of this `scheme` does not meet the requirement.
    pub(crate) fn shortfall(self, scheme: &str, backend: &Capabilities) -> String {
        let provides =
            |instead: Self, meaning: &str| format!("{scheme} provides {instead} ({})", meaning.trim_end_matches('.'));
        let two_holders = |fault: &str| format!("on {scheme}, {fault} can produce two concurrent holders");
        match self {
            Self::Scope(_) => provides(Self::Scope(backend.scope), backend.scope.meaning()),
            Self::Fencing(_) => provides(Self::Fencing(backend.fencing), backend.fencing.meaning()),
            Self::FencingAcrossRestart => format!("on {scheme}, a restart resets the fencing tokens"),
            Self::Order(_) => provides(Self::Order(backend.order), backend.order.meaning()),
            Self::Mode(_) if backend.takeover_delay().is_some() => "takeover_delay excludes shared locks".to_owned(),
            Self::Mode(_) => provides(Self::Mode(Mode::Exclusive), "A lock has one holder at a time"),
            Self::Detached if backend.takeover_delay().is_some() => "takeover_delay excludes tickets".to_owned(),
            Self::Detached => format!("{scheme} does not support tickets"),
            Self::Exclusion(Exclusion::BestEffort | Exclusion::Restart) => two_holders("a restart"),
            Self::Exclusion(Exclusion::Failover) => two_holders("a failover"),
            Self::Exclusion(Exclusion::ClockJump) if backend.has_watermarks => {
                two_holders("a clock jump") + " unless takeover_delay is set"
            }
            Self::Exclusion(Exclusion::ClockJump) => two_holders("a clock jump"),
            Self::Exclusion(Exclusion::DataLoss) if backend.has_lock_delay => two_holders("eviction=allowed"),
            Self::Exclusion(Exclusion::DataLoss) => two_holders("a loss of data"),
        }
    }

    /// Returns a refusal if `finding` shows that the server lacks the guarantee, and a warning if the server might lack
    /// it. Otherwise returns `None`.
    pub(crate) fn check(self, finding: &Finding) -> Option<Finding> {
        let is_defeated = |weaknesses: &[Weakness]| weaknesses.iter().any(|weakness| self.is_defeated_by(*weakness));
        let remedy = match finding.remedy.as_str() {
            "" => format!("`lockctl backends --require {self}` shows what the servers need"),
            remedy => format!("{remedy}; or remove the requirement"),
        };
        if is_defeated(&finding.weaknesses) {
            let error = Error::new(ErrorKind::InvalidConfig, format!("\"{self}\" is required, but {}", finding.found));
            return Some(Finding::refused(CHECK, error, remedy).with_consequence(&finding.consequence));
        }
        if is_defeated(&finding.possible_weaknesses) {
            let found = format!("\"{self}\" is required, and may not hold: {}", finding.found);
            return Some(Finding::warning(CHECK, found, &finding.consequence, remedy));
        }
        None
    }
}

/// Returns the distinct conditions on the servers' clocks under which `backend` meets `requirements`.
pub(crate) fn clock_conditions(requirements: &[Requirement], backend: &Capabilities) -> BTreeSet<&'static str> {
    requirements.iter().filter_map(|requirement| requirement.clock_condition(backend)).collect()
}

/// Returns whether the `declared` guarantee implies the `needed` one. The caller handles the case in which the two are
/// equal.
fn includes(declared: Fencing, needed: Fencing) -> bool {
    match needed {
        Fencing::BestEffort => true,
        Fencing::Process => declared != Fencing::BestEffort,
        // `Consensus` implies both `Durable` and `Quorum`: the service writes its replicated log to disk before it
        // responds, and the log survives the loss of a minority of the servers.
        Fencing::Durable => matches!(declared, Fencing::Consensus | Fencing::DurableClockAssisted),
        Fencing::Quorum => declared == Fencing::Consensus,
        // Only the clock-assisted guarantees cover the loss of all of the service's data.
        Fencing::ClockAssisted => declared == Fencing::DurableClockAssisted,
        // No other guarantee implies `Consensus` or `DurableClockAssisted`.
        _ => false,
    }
}

impl FromStr for Requirement {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        if let Some(requirement) = Self::all().find(|requirement| requirement.to_string() == text) {
            return Ok(requirement);
        }
        let known = Self::all().map(|requirement| requirement.to_string()).collect::<Vec<_>>().join(", ");
        let shown = match text.split_once(':') {
            Some((aspect @ ("scope" | "fencing" | "order" | "mode" | "exclusion"), level)) => {
                format!("{aspect}:{}", excerpt(level))
            }
            _ => excerpt(text),
        };
        Err(format!("invalid requirement \"{shown}\": expected one of {known}"))
    }
}

impl fmt::Display for Requirement {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Scope(scope) => write!(f, "scope:{scope}"),
            Self::Fencing(fencing) => write!(f, "fencing:{fencing}"),
            Self::FencingAcrossRestart => f.write_str("fencing:restart"),
            Self::Order(order) => write!(f, "order:{order}"),
            Self::Mode(mode) => write!(f, "mode:{mode}"),
            Self::Detached => f.write_str("mode:detached"),
            Self::Exclusion(fault) => write!(f, "exclusion:{}", fault.as_str()),
        }
    }
}
