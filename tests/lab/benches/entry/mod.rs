//! Decides whether a benchmark runs.
use std::env;

/// The first argument of the child processes that a benchmark starts.
pub(crate) const WORKER: &str = "--worker";

/// Runs `benchmark` under `cargo bench` and in its child processes, but not under `cargo test`.
///
/// A build with debug assertions measures nothing useful. It is linted in full, but no code is generated for it.
pub(crate) fn run(benchmark: impl FnOnce()) {
    if cfg!(debug_assertions) {
        eprintln!("skipped: benchmarks do not run with debug assertions; use `cargo bench`");
    } else if env::args().any(|argument| argument == "--bench" || argument == WORKER) {
        benchmark();
    }
}
