//! The seed that makes a randomized case repeatable.
use std::fmt;
use std::io::Write;

use fastrand::Rng;
use serde::{Deserialize, Serialize};

/// The seed for the random numbers of a case, so that a run can be repeated.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) struct Seed(u64);

/// The environment variable that sets the seed.
const VARIABLE: &str = "LOCK_CONFORMANCE_SEED";

impl Seed {
    /// Returns the seed from the environment, or a random seed if the variable is not set. Prints the seed immediately,
    /// since the run may be killed before it can report anything.
    ///
    /// # Panics
    ///
    /// Panics if the variable is not an unsigned integer.
    pub(crate) fn from_environment(case: &str) -> Self {
        let number = match std::env::var(VARIABLE) {
            Ok(text) => {
                text.parse().unwrap_or_else(|_| panic!("invalid {VARIABLE} {text:?}: expected an unsigned integer"))
            }
            Err(_) => fastrand::u64(..),
        };
        let seed = Self(number);
        // Use a single write, so that the output of other threads does not interleave with the line. Ignore an error,
        // since standard error may be closed.
        let _ = std::io::stderr().write_all(format!("{case}: {seed}\n").as_bytes());
        seed
    }

    /// Seeds this thread's random generator until the returned guard is dropped. A client that runs on this thread
    /// takes its jitter from that generator.
    pub(crate) fn seed_thread(self) -> SeededThread {
        let previous = fastrand::get_seed();
        fastrand::seed(self.0);
        SeededThread { previous }
    }

    /// Returns the random generator for the task `number`. Each task's generator is independent of the others.
    pub(crate) fn rng(self, number: usize) -> Rng {
        Rng::with_seed(self.0.wrapping_add(number as u64))
    }
}

/// Restores the thread's random generator when dropped. Otherwise, later cases on the thread would continue from the
/// fixed seed, and generate the same lock names again.
pub(crate) struct SeededThread {
    previous: u64,
}

impl Drop for SeededThread {
    fn drop(&mut self) {
        fastrand::seed(self.previous);
    }
}

/// Formats the seed as the environment setting that repeats the run.
impl fmt::Display for Seed {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{VARIABLE}={}", self.0)
    }
}
