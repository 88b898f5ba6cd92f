//! Reads the resource usage of this process, on Linux.
use std::fs;
use std::path::Path;
use std::time::Duration;

use rustix::time::{ClockId, clock_gettime};

/// Returns the CPU time of all threads, including the time spent in the kernel.
pub(crate) fn cpu_time() -> Duration {
    clock_gettime(ClockId::ProcessCPUTime).try_into().unwrap()
}

/// Returns how many times the existing threads have blocked. That counts thread switches, since a blocked thread needs
/// one switch to run again.
pub(crate) fn thread_switches() -> u64 {
    let threads = fs::read_dir("/proc/self/task").unwrap().flatten();
    threads.filter_map(|thread| status_field(&thread.path(), "voluntary_ctxt_switches")).sum()
}

/// Returns a memory field of `/proc/self/status`, such as `VmRSS`, in bytes.
pub(crate) fn memory(field: &str) -> u64 {
    status_field(Path::new("/proc/self"), field).unwrap() * 1024
}

/// Reads a number from the `status` file in a process's or thread's `directory`. Returns `None` if the thread has
/// exited.
fn status_field(directory: &Path, field: &str) -> Option<u64> {
    let status = fs::read_to_string(directory.join("status")).ok()?;
    let value = status.lines().find_map(|line| line.strip_prefix(field)?.strip_prefix(':'))?;
    value.split_whitespace().next()?.parse().ok()
}
