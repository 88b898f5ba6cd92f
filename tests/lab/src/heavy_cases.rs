use std::env;
use std::os::unix::process::CommandExt;
use std::process::Command;

/// These groups use most of the CPU time of a suite.
const HEAVY_GROUPS: [&str; 11] = [
    "client_clean_up::",
    "client_crowd::",
    "client_holding::",
    "client_waiting::",
    "lock_sets::",
    "processes::",
    "semaphores::",
    "store::a_listing_of_many_pages",
    "store::a_listing_takes_its_prefix",
    "store::racing_",
    "stress::",
];

/// Restarts this program with `--skip` arguments for the conformance groups that use the most CPU time. Does nothing if
/// the program already has those arguments.
///
/// The restart is necessary because the suite reads its filters only from the command line.
pub fn skip_heavy_cases() {
    let has_restarted = env::args().any(|argument| argument == HEAVY_GROUPS[0]);
    if has_restarted {
        return;
    }
    let program = env::current_exe().expect("cannot find this program");
    let skips = HEAVY_GROUPS.into_iter().flat_map(|group| ["--skip", group]);
    // `exec` returns only if it fails.
    let error = Command::new(program).args(env::args().skip(1)).args(skips).exec();
    panic!("cannot restart this program: {error}");
}
