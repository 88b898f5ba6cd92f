//! The random choices of one operation.
use std::fmt;
use std::time::Duration;

use fastrand::Rng;

use super::scenario::{Kind, Scenario, chance, pick, skewed};

const LOCKS: [&str; 3] = ["a", "b", "c"];
pub(super) const SEMAPHORE: &str = "sem";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Wait {
    /// `try_acquire`.
    None,
    For(Duration),
    Unlimited,
}

/// How a holder ends its hold.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Ending {
    Drop,
    Release,
    Finish,
    /// It returns from the body of `run`.
    Run,
}

/// What happens to the operation's future, once it has been polled `polls` times.
#[derive(Clone, Copy, Debug)]
pub(super) enum Interruption {
    /// It is dropped after other tasks have had some turns.
    CancelAfterYields { polls: usize, yields: usize },
    /// It is not polled for a while, and then dropped or resumed.
    Starve { polls: usize, time: Duration, is_dropped: bool },
    /// It is dropped at this time after its start.
    Timeout(Duration),
}

#[derive(Clone, Debug)]
pub(super) struct Plan {
    pub(super) kind: Kind,
    /// One name, unless this is a set.
    pub(super) names: Vec<&'static str>,
    /// The number of permits. Clients of one semaphore may disagree about it.
    pub(super) permits: usize,
    pub(super) ttl: Duration,
    pub(super) wait: Wait,
    pub(super) auto_extend: bool,
    pub(super) min_hold: Duration,
    pub(super) max_hold: Option<Duration>,
    /// How long the holder works, or the observer observes.
    pub(super) work: Duration,
    pub(super) manual_extensions: u32,
    pub(super) ending: Ending,
    pub(super) interruption: Option<Interruption>,
}

impl Plan {
    pub(super) fn new(scenario: &Scenario, rng: &mut Rng) -> Self {
        let kind = pick(rng, &scenario.kinds);
        let locks = &LOCKS[..scenario.lock_names];
        let names = match kind {
            Kind::Permit => vec![SEMAPHORE],
            Kind::Set => Vec::from_iter((0..rng.usize(2..=3)).map(|_| pick(rng, locks))),
            _ => vec![pick(rng, locks)],
        };
        let ttl = scenario.ttl * pick(rng, &[1, 1, 1, 2]);
        let has_options = kind.acquires() && kind != Kind::Election;
        let min_hold = if has_options && chance(rng, 15) { skewed(rng, ttl * 2) } else { Duration::ZERO };
        let max_hold = min_hold + ttl / 4 + skewed(rng, ttl);
        let limited = Wait::For(skewed(rng, ttl * 2));
        Self {
            kind,
            names,
            permits: pick(rng, &[1, 2, 2, 2, 3]),
            ttl,
            wait: if has_options { pick(rng, &[Wait::None, limited, Wait::Unlimited]) } else { Wait::Unlimited },
            auto_extend: !(has_options && chance(rng, 15)),
            min_hold,
            max_hold: (has_options && chance(rng, 15)).then_some(max_hold),
            work: if chance(rng, 15) { ttl * 3 } else { skewed(rng, ttl * 2) },
            manual_extensions: pick(rng, &[0, 0, 0, 1, 3]),
            ending: pick(rng, &[Ending::Drop, Ending::Release, Ending::Finish, Ending::Run]),
            interruption: (scenario.has_interruptions && chance(rng, 40)).then(|| interruption(rng, ttl)),
        }
    }

    /// Returns whether the task itself may delay the operation.
    pub(super) fn is_starved(&self) -> bool {
        matches!(self.interruption, Some(Interruption::Starve { .. }))
    }

    /// Returns whether a lease can end without a fault, before the holder releases it.
    pub(super) fn limits_hold(&self) -> bool {
        !self.auto_extend || self.max_hold.is_some()
    }
}

fn interruption(rng: &mut Rng, ttl: Duration) -> Interruption {
    let polls = pick(rng, &[1, 1, 2, 3, 4, 6]);
    match rng.u8(..3) {
        0 => Interruption::CancelAfterYields { polls, yields: rng.usize(..4) },
        1 => Interruption::Starve { polls, time: skewed(rng, ttl * 2), is_dropped: rng.bool() },
        _ => Interruption::Timeout(skewed(rng, ttl * 2)),
    }
}

impl fmt::Display for Plan {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?} {}", self.kind, self.names.join("+"))?;
        if self.kind == Kind::Permit {
            write!(f, " of {}", self.permits)?;
        }
        write!(f, ", ttl {:?}, wait {:?}", self.ttl, self.wait)?;
        if !self.auto_extend {
            f.write_str(", no auto_extend")?;
        }
        if !self.min_hold.is_zero() {
            write!(f, ", min_hold {:?}", self.min_hold)?;
        }
        self.max_hold.map_or(Ok(()), |max_hold| write!(f, ", max_hold {max_hold:?}"))?;
        self.interruption.map_or(Ok(()), |interruption| write!(f, ", {interruption:?}"))
    }
}
