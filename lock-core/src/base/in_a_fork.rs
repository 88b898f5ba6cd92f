//! A helper for tests that fork. lock-file uses this file too, through a symbolic link.
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::process::{Command, exit};

use fork::{Fork, fork, waitpid};

const IS_ALONE: &str = "LOCK_TEST_IS_ALONE";

/// Calls `hold`, and forks while its result is still alive. Then checks that `work` completes in the child.
///
/// `test` is a filter that selects only the calling test. That test is run again, alone in a separate process, and the
/// fork happens there. Otherwise the child would also inherit the mutexes and files of the other tests.
pub(crate) fn check<G>(test: &str, hold: impl FnOnce() -> G, work: impl FnOnce()) {
    if std::env::var_os(IS_ALONE).is_none() {
        let output = Command::new(std::env::current_exe().unwrap()).arg(test).env(IS_ALONE, "1").output().unwrap();
        let report = String::from_utf8_lossy(&output.stdout);
        assert!(report.contains("test result: ok. 1 passed"), "{report}");
        return;
    }
    let _held = hold();
    match fork().unwrap() {
        Fork::Parent(child) => assert_eq!(waitpid(child).unwrap(), 0, "the child failed, or hung until SIGALRM (14)"),
        Fork::Child => {
            nix::unistd::alarm::set(30);
            let has_panicked = catch_unwind(AssertUnwindSafe(work)).is_err();
            exit(i32::from(has_panicked));
        }
    }
}
