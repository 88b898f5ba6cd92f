//! Detects that a client or a lease is a copy in a forked child.
//!
//! Each acquire and release makes this check, and calling `getpid` every time would slow a busy client down. A
//! `pthread_atfork` handler therefore counts the forks instead.
use std::sync::atomic::{AtomicBool, Ordering};

/// Whether a thread may be registering the fork handler.
static IS_BUSY: AtomicBool = AtomicBool::new(false);

/// The process that has created a value.
#[derive(Clone)]
pub(crate) struct Process {
    pub(crate) id: u32,
    /// The fork counter. If it is `None`, each check compares the process ID instead.
    forks: Option<forkguard::Guard>,
}

impl Process {
    pub(crate) fn current() -> Self {
        Self { id: std::process::id(), forks: count_forks() }
    }

    /// Returns `false` in the child of a `fork`. It may wrongly return `true` in the child of a raw `clone`, since
    /// `clone` runs no fork handlers.
    pub(crate) fn is_current(&self) -> bool {
        match self.forks.clone() {
            Some(mut forks) => !forks.detected_fork(),
            None => self.id == std::process::id(),
        }
    }

    /// Like [`is_current`](Self::is_current), but also detects a raw `clone`. That costs a system call.
    pub(crate) fn is_certainly_current(&self) -> bool {
        self.is_current() && self.id == std::process::id()
    }
}

/// Returns a fork counter. Returns `None` if the fork handler cannot be registered, or if another thread may be
/// registering it right now.
///
/// In the second case, forkguard would wait for the other thread. If this process was forked during the registration,
/// that thread does not exist here, so the wait would never end.
fn count_forks() -> Option<forkguard::Guard> {
    let was_busy = IS_BUSY.swap(true, Ordering::Acquire);
    if was_busy {
        return None;
    }
    let forks = forkguard::Guard::try_new().ok();
    IS_BUSY.store(false, Ordering::Release);
    forks
}

#[cfg(test)]
#[cfg(unix)]
mod tests {
    use super::*;
    use crate::base::in_a_fork;

    #[test]
    fn a_child_differs_from_its_parent_with_or_without_the_handler() {
        let parents = [Process::current(), Process { forks: None, ..Process::current() }];
        in_a_fork::check(
            "with_or_without_the_handler",
            || assert!(parents[0].forks.is_some() && parents.iter().all(Process::is_current)),
            || {
                // Check each parent twice, since forkguard reports each fork only once.
                assert!(!parents.iter().chain(&parents).any(Process::is_current));
                assert!(Process::current().is_current());
            },
        );
    }

    #[test]
    fn a_child_does_not_wait_for_a_registration_that_its_parent_has_begun() {
        let begin_registration = || IS_BUSY.store(true, Ordering::Release);
        in_a_fork::check("that_its_parent_has_begun", begin_registration, || assert!(count_forks().is_none()));
    }
}
