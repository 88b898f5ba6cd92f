//! Reads the resource usage of this process, on Linux.
use std::fs;
use std::time::Duration;

use rustix::time::{ClockId, clock_gettime};

/// Returns the CPU time of all threads, including the time spent in the kernel.
pub(crate) fn cpu_time() -> Duration {
    clock_gettime(ClockId::ProcessCPUTime).try_into().unwrap()
}

/// Returns a memory field of `/proc/self/status`, such as `VmRSS`, in bytes.
pub(crate) fn memory(field: &str) -> u64 {
    let status = fs::read_to_string("/proc/self/status").unwrap();
    let value = status.lines().find_map(|line| line.strip_prefix(field)?.strip_prefix(':')).unwrap();
    let kibibytes: u64 = value.split_whitespace().next().unwrap().parse().unwrap();
    kibibytes * 1024
}
