//! The `lockctl` binary, with the built-in backends.

use std::process::ExitCode;

use lock_config::Schemes;
use lock_core::{LockUrl, Result};
use lock_file::{FileBackend, FileConfig};

fn main() -> ExitCode {
    lock_cli::main_with(Schemes::builtin().with("file", file))
}

/// Creates a file backend that makes its file system calls directly on the runtime's thread.
///
/// Blocking that thread is acceptable here: lockctl has only one lock, and if a disk hangs, the watchdog process still
/// supervises the command.
fn file(url: &LockUrl) -> Result<FileBackend> {
    Ok(FileBackend::new(FileConfig::from_url(url)?.with_calls_in_place(true)))
}
