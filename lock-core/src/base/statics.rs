//! Statics that also work after a fork.
//!
//! A forked child has only the thread that called `fork`. A mutex that another thread held stays locked in the child. A
//! `LazyLock` or `OnceLock` that another thread was initializing blocks forever.
//!
//! The types in this module never wait for another thread. Instead, several threads may run an initializer
//! concurrently, and one of the results is kept.
use std::ops::Deref;

pub use once_cell::race::OnceBox;

/// A constant that is computed on first use.
#[derive(Debug)]
pub struct Lazy<T> {
    value: OnceBox<T>,
    init: fn() -> T,
}

impl<T> Lazy<T> {
    /// `init` may run more than once.
    pub const fn new(init: fn() -> T) -> Self {
        Self { value: OnceBox::new(), init }
    }
}

impl<T> Deref for Lazy<T> {
    type Target = T;

    fn deref(&self) -> &T {
        self.value.get_or_init(|| Box::new((self.init)()))
    }
}

/// Mutable state that has a separate value in each process. A child keeps its parent's value in memory, and never drops
/// it.
///
/// This assumes that a child has a different process ID than its most recent ancestor that used the value.
#[derive(Debug)]
pub struct PerProcess<T> {
    /// The head of a list of values. The list has the values of this process's ancestors, followed by its own value.
    first: OnceBox<Node<T>>,
    init: fn(Option<&T>) -> T,
}

#[derive(Debug)]
struct Node<T> {
    process: u32,
    value: T,
    next: OnceBox<Self>,
}

impl<T> PerProcess<T> {
    /// `init` receives the value that was inherited from an ancestor process, if there is one. It must not wait for a
    /// mutex inside that value.
    pub const fn new(init: fn(Option<&T>) -> T) -> Self {
        Self { first: OnceBox::new(), init }
    }

    /// Returns the value of this process. Each call makes a system call.
    pub fn get(&self) -> &T {
        let process = std::process::id();
        let mut last = None::<&Node<T>>;
        loop {
            let link = last.map_or(&self.first, |node| &node.next);
            // Only the last node counts: an ancestor that has exited may have had the same process ID.
            if let Some(node) = last
                && node.process == process
                && link.get().is_none()
            {
                return &node.value;
            }
            let next = link.get_or_init(|| {
                let inherited = last.map(|node| &node.value);
                Box::new(Node { process, value: (self.init)(inherited), next: OnceBox::new() })
            });
            last = Some(next);
        }
    }
}

#[cfg(test)]
#[cfg(unix)]
mod tests {
    use std::sync::Barrier;
    use std::sync::atomic::{AtomicBool, Ordering};

    use super::*;
    use crate::base::in_a_fork;

    #[test]
    fn a_child_gets_its_own_value_once() {
        static GENERATION: PerProcess<u32> = PerProcess::new(|inherited| inherited.map_or(1, |parent| parent + 1));
        in_a_fork::check(
            "a_child_gets_its_own_value_once",
            || assert_eq!([GENERATION.get(), GENERATION.get()], [&1; 2]),
            || assert_eq!([GENERATION.get(), GENERATION.get()], [&2; 2]),
        );
    }

    #[test]
    fn a_child_does_not_wait_for_an_initializer_of_its_parent() {
        static IS_FIRST: AtomicBool = AtomicBool::new(true);
        static STARTED: Barrier = Barrier::new(2);
        static VALUE: Lazy<u32> = Lazy::new(|| {
            if IS_FIRST.swap(false, Ordering::Relaxed) {
                STARTED.wait();
                // No other thread waits at the barrier a second time, so this call never returns.
                STARTED.wait();
            }
            7
        });
        let start = || (std::thread::spawn(|| *VALUE), STARTED.wait());
        in_a_fork::check("an_initializer_of_its_parent", start, || assert_eq!(*VALUE, 7));
    }
}
