//! How lockctl finds and signals the processes of its command.
//!
//! The `native` implementation uses Linux-specific features, and documents the interface. The `portable` implementation
//! is for macOS, and avoids those features. To test it on Linux, select it with `--cfg fencelock_portable`.

#[cfg_attr(any(target_os = "macos", fencelock_portable), path = "portable/mod.rs")]
#[cfg_attr(not(any(target_os = "macos", fencelock_portable)), path = "native/mod.rs")]
mod selected;

use std::io;

use rustix::process::getpid;
pub(crate) use selected::{
    ADOPTS_ORPHANS, SEND_FLAGS, adopt_orphans, candidates, check, diagnose, group_exists, group_exists_below,
    ignored_signals, name_watchdog, own_program, read_process, signal_process, track, tracked_groups,
};

use crate::process::Process;

pub(crate) fn current_process() -> io::Result<Process> {
    read_process(getpid().as_raw_pid())?.ok_or_else(|| io::Error::other("cannot read this process's IDs"))
}

/// Returns whether the command may have left processes that are no longer descendants of this process.
pub(crate) fn orphans_remain() -> bool {
    !tracked_groups(getpid()).is_empty()
}
