//! Detects that a client or a lease is a copy in a forked child.
//!
//! Each acquire and release checks that, and a `getpid` for each check slows a busy client down. So a `pthread_atfork`
//! handler counts the forks instead.
use std::sync::atomic::{AtomicBool, Ordering};

/// The process that has created a value.
#[derive(Clone)]
pub(crate) struct Process {
    pub(crate) id: u32,
    /// Without it, each check compares the process ID.
    forks: Option<forkguard::Guard>,
}

impl Process {
    pub(crate) fn current() -> Self {
        Self { id: std::process::id(), forks: count_forks() }
    }

    /// Returns `false` in the child of a `fork`. It can miss a child of a raw `clone`, which runs no fork handlers.
    pub(crate) fn is_current(&self) -> bool {
        match self.forks.clone() {
            Some(mut forks) => !forks.detected_fork(),
            None => self.id == std::process::id(),
        }
    }

    /// Like [`is_current`](Self::is_current), but it also detects a raw `clone`, with a system call.
    pub(crate) fn is_certainly_current(&self) -> bool {
        self.is_current() && self.id == std::process::id()
    }
}

/// Returns `None` if the handler cannot be registered, or another thread may be registering it.
///
/// forkguard would wait for that thread, which does not exist if this process was forked meanwhile.
fn count_forks() -> Option<forkguard::Guard> {
    static IS_BUSY: AtomicBool = AtomicBool::new(false);
    if IS_BUSY.swap(true, Ordering::Acquire) {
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
                // Twice, since forkguard reports each fork only once.
                assert!(!parents.iter().chain(&parents).any(Process::is_current));
                assert!(Process::current().is_current());
            },
        );
    }
}
