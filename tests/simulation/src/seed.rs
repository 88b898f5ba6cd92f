//! The name of a run, such as `record-7`.
use std::fmt;
use std::str::FromStr;

use fastrand::Rng;

/// A kind of scenario. Changing one family does not change the runs of the other families, so their entries in
/// `KEPT_SEEDS` remain valid.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Family {
    /// All hosts are close to a lock service.
    Near,
    /// The hosts are at unequal distances, faults can last for the whole workload, and periodic jobs also run as loops.
    Far,
    /// Like `Far`, on lock-record.
    Record,
    /// A crowd of tasks holds one lock of lock-record many times, each time briefly. A distant host competes with them.
    Crowd,
    /// Orders arrive at a steady rate that is near the service's capacity. They keep arriving during an outage.
    Busy,
    /// Like `Far` or `Record`, with a takeover delay and a service that often drops grants.
    Takeover,
    /// One takeover follows another. Each begins just after the delayed requests of a partitioned host have arrived.
    Chain,
    /// A takeover delay without any fault. Each operation has its own process, which closes its client or exits at any
    /// step.
    Orderly,
    /// Like `Far`, `Record` or `Takeover`. Most holders use `spawn`, their callers are often dropped, and rollouts
    /// drain the clients.
    Handlers,
    /// Like `Takeover`. Only the requests for the marks fail, for longer than most callers wait.
    Marks,
    /// Like `Far` or `Record`. Holders detach their locks, and tasks on all hosts resume them.
    Tickets,
}

impl Family {
    pub(crate) const ALL: [Self; 11] = [
        Self::Near,
        Self::Far,
        Self::Record,
        Self::Crowd,
        Self::Busy,
        Self::Takeover,
        Self::Chain,
        Self::Orderly,
        Self::Handlers,
        Self::Marks,
        Self::Tickets,
    ];

    fn name(self) -> String {
        format!("{self:?}").to_lowercase()
    }
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct Seed {
    pub(crate) family: Family,
    pub(crate) number: u64,
}

impl Seed {
    pub(crate) const fn new(family: Family, number: u64) -> Self {
        Self { family, number }
    }

    /// Returns the seed that a search uses for `number`. Families whose runs take long are chosen less often.
    pub(crate) fn nth(number: u64) -> Self {
        let family = if number % 150 == 149 {
            Family::Busy
        } else if number % 50 == 25 {
            Family::Crowd
        } else {
            match number % 3 {
                0 => Family::Near,
                1 => Family::Far,
                _ => Family::Record,
            }
        };
        Self::new(family, number)
    }

    /// Like [`nth`](Self::nth), for the families with a takeover delay.
    pub(crate) fn nth_takeover(number: u64) -> Self {
        let family = if number % 4 == 3 { Family::Chain } else { Family::Takeover };
        Self::new(family, number)
    }

    pub(crate) fn rng(self) -> Rng {
        Rng::with_seed(self.number)
    }
}

impl fmt::Display for Seed {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{}", self.family.name(), self.number)
    }
}

impl FromStr for Seed {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let invalid = || format!("invalid seed {text:?}: expected a family and a number, such as record-7");
        let (name, number) = text.split_once('-').ok_or_else(invalid)?;
        let family = Family::ALL.into_iter().find(|family| family.name() == name).ok_or_else(invalid)?;
        Ok(Self::new(family, number.parse().map_err(|_| invalid())?))
    }
}
