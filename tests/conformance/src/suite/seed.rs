use std::fmt;
use std::io::Write;

use fastrand::Rng;
use serde::{Deserialize, Serialize};

/// The seed for the random numbers of a case, so that a run can be repeated.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) struct Seed(u64);

/// The variable that sets it.
const VARIABLE: &str = "LOCK_CONFORMANCE_SEED";

impl Seed {
    /// The seed from the environment, or a new one. It is printed at once, since a run that is killed can't do so
    /// later.
    ///
    /// # Panics
    ///
    /// When the variable is not a whole number.
    pub(crate) fn from_environment(case: &str) -> Self {
        let seed = match std::env::var(VARIABLE) {
            Ok(text) => Self(
                text.parse().unwrap_or_else(|_| panic!("invalid {VARIABLE} {text:?}: expected an unsigned integer")),
            ),
            Err(_) => Self(fastrand::u64(..)),
        };
        // In one piece, since other threads print too. It is no problem if standard error is closed.
        let _ = std::io::stderr().write_all(format!("{case}: {seed}\n").as_bytes());
        seed
    }

    /// Seeds the thread's generator, from which a client on this thread takes its jitter, until the result is dropped.
    pub(crate) fn seed_thread(self) -> SeededThread {
        let previous = fastrand::get_seed();
        fastrand::seed(self.0);
        SeededThread { previous }
    }

    /// The random numbers of one of many tasks, independent of what the others do.
    pub(crate) fn rng(self, number: usize) -> Rng {
        Rng::with_seed(self.0.wrapping_add(number as u64))
    }
}

/// Restores the thread's generator, so that later cases do not repeat their random lock names.
pub(crate) struct SeededThread {
    previous: u64,
}

impl Drop for SeededThread {
    fn drop(&mut self) {
        fastrand::seed(self.previous);
    }
}

/// The setting that repeats the run.
impl fmt::Display for Seed {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{VARIABLE}={}", self.0)
    }
}
