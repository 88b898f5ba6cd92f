//! The random choices of one operation.
use std::fmt;
use std::time::Duration;

use fastrand::Rng;

use crate::random::{chance, pick, skewed};
use crate::scenario::{Kind, Scenario};
use crate::seed::Family;

const LOCKS: [&str; 3] = ["a", "b", "c"];
pub(crate) const SEMAPHORE: &str = "sem";

/// In a crowd, the work of an operation and the gap between two operations are both shorter by this factor.
pub(crate) const CROWD_SPEEDUP: u32 = 40;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Wait {
    /// The operation does not wait: it calls `try_acquire`.
    None,
    For(Duration),
    Unlimited,
}

impl Wait {
    pub(crate) fn limit(self) -> Duration {
        match self {
            Self::None => Duration::ZERO,
            Self::For(limit) => limit,
            Self::Unlimited => Duration::MAX,
        }
    }
}

/// How a holder ends its hold.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Ending {
    Drop,
    Release,
    Finish,
    /// The holder returns from the closure that it passed to `run`.
    Run,
    /// The holder returns from the body that it passed to `spawn`.
    Spawn,
}

/// How a task interrupts the future of its operation.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Interruption {
    /// The task polls the future `polls` times, yields to other tasks `yields` times, and then drops the future.
    CancelAfterYields { polls: usize, yields: usize },
    /// The task polls the future `polls` times, and leaves it unpolled for `time`. It then drops or resumes the future.
    Starve { polls: usize, time: Duration, is_dropped: bool },
    /// The task drops the future if it has not completed within this time.
    Timeout(Duration),
}

#[derive(Clone, Debug)]
pub(crate) struct Plan {
    pub(crate) kind: Kind,
    /// The names of the locks. There is exactly one, unless the operation acquires a lock set.
    pub(crate) names: Vec<&'static str>,
    /// The number of permits. Clients of one semaphore may disagree about it.
    pub(crate) permits: usize,
    pub(crate) ttl: Duration,
    pub(crate) wait: Wait,
    pub(crate) auto_extend: bool,
    pub(crate) min_hold: Duration,
    pub(crate) max_hold: Option<Duration>,
    /// How long the holder works, or the observer observes.
    pub(crate) work: Duration,
    /// Whether a periodic job uses `run_until_stopped`.
    pub(crate) is_loop: bool,
    pub(crate) manual_extensions: u32,
    pub(crate) ending: Ending,
    pub(crate) interruption: Option<Interruption>,
}

impl Plan {
    pub(crate) fn new(scenario: &Scenario, host: usize, rng: &mut Rng) -> Self {
        let kind = pick(rng, &scenario.kinds);
        let locks = &LOCKS[..scenario.lock_names];
        let names = match kind {
            Kind::Permit => vec![SEMAPHORE],
            Kind::Set => Vec::from_iter((0..rng.usize(2..=3)).map(|_| pick(rng, locks))),
            _ => vec![pick(rng, locks)],
        };
        let ttl = (scenario.ttl * pick(rng, &[1, 1, 1, 2])).min(scenario.ttl_limit(host));
        let has_options = kind.acquires() && kind != Kind::Election;
        let min_hold = if has_options && chance(rng, 15) { skewed(rng, ttl * 2) } else { Duration::ZERO };
        let max_hold = min_hold + ttl / 4 + skewed(rng, ttl);
        let limited = Wait::For(skewed(rng, ttl * 2));
        let mut plan = Self {
            kind,
            names,
            permits: pick(rng, &[1, 2, 2, 2, 3]),
            ttl,
            wait: if has_options { pick(rng, &[Wait::None, limited, Wait::Unlimited]) } else { Wait::Unlimited },
            auto_extend: !(has_options && chance(rng, 15)),
            min_hold,
            max_hold: if has_options && chance(rng, 15) { Some(max_hold) } else { None },
            work: if chance(rng, 15) { ttl * 3 } else { skewed(rng, ttl * 2) },
            is_loop: false,
            manual_extensions: pick(rng, &[0, 0, 0, 1, 3]),
            ending: pick(rng, &[Ending::Drop, Ending::Release, Ending::Finish, Ending::Run]),
            interruption: None,
        };
        if scenario.has_interruptions && chance(rng, 40) {
            plan.interruption = Some(interruption(rng, ttl));
        }
        if scenario.family != Family::Near {
            plan.is_loop = kind.is_periodic() && chance(rng, 30);
        }
        if scenario.family == Family::Orderly {
            // The next holder has to wait out a lease that has expired.
            plan.auto_extend = true;
        }
        if scenario.family == Family::Handlers && chance(rng, 70) {
            plan.ending = Ending::Spawn;
        }
        if scenario.is_in_crowd(host) {
            plan.work /= CROWD_SPEEDUP;
            plan.min_hold = Duration::ZERO;
        }
        plan
    }

    /// Returns the name of the lock or semaphore, or of the first lock of a set.
    pub(crate) fn name(&self) -> &'static str {
        self.names[0]
    }

    pub(crate) fn job(&self) -> String {
        format!("{:?}", self.kind)
    }

    /// Returns the name of the watermark that records the periods of this plan's job.
    pub(crate) fn watermark(&self) -> String {
        format!("{}/job/{}", self.name(), self.job())
    }

    /// Returns whether the task may stop polling the operation for a while, and so delay it without a fault.
    pub(crate) fn is_starved(&self) -> bool {
        matches!(self.interruption, Some(Interruption::Starve { .. }))
    }

    /// Returns for how long the task may stop polling the operation.
    pub(crate) fn starved_time(&self) -> Duration {
        if let Some(Interruption::Starve { time, .. }) = self.interruption { time } else { Duration::ZERO }
    }

    /// Returns whether a lease can end without a fault, before the holder releases it.
    pub(crate) fn limits_hold(&self) -> bool {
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
        if self.is_loop {
            f.write_str(", in a loop")?;
        }
        if !self.auto_extend {
            f.write_str(", no auto_extend")?;
        }
        if !self.min_hold.is_zero() {
            write!(f, ", min_hold {:?}", self.min_hold)?;
        }
        if let Some(max_hold) = self.max_hold {
            write!(f, ", max_hold {max_hold:?}")?;
        }
        if let Some(interruption) = self.interruption {
            write!(f, ", {interruption:?}")?;
        }
        Ok(())
    }
}
