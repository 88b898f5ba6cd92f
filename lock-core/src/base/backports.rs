//! Substitutes for parts of the standard library that are newer than our `rust-version`.
use std::collections::VecDeque;
use std::fmt;

/// `VecDeque::pop_front_if`, from Rust 1.93.
pub fn pop_front_if<T>(queue: &mut VecDeque<T>, predicate: impl FnOnce(&T) -> bool) -> Option<T> {
    if predicate(queue.front()?) { queue.pop_front() } else { None }
}

/// `fmt::from_fn`, from Rust 1.93.
pub fn display_fn(format: impl Fn(&mut fmt::Formatter<'_>) -> fmt::Result + Sync) -> impl fmt::Display + Sync {
    struct DisplayFn<F>(F);

    impl<F: Fn(&mut fmt::Formatter<'_>) -> fmt::Result> fmt::Display for DisplayFn<F> {
        fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
            self.0(f)
        }
    }

    DisplayFn(format)
}
