//! The memory backend passes the whole suite when a client adds a token offset.
use std::process::ExitCode;

use lock_conformance::Suite;
use lock_core::{Clock, LockClient, MemoryBackend};

fn main() -> ExitCode {
    let start = || {
        let store = MemoryBackend::with_clock(Clock::tokio());
        Ok::<_, String>(move || LockClient::builder(store.clone()).token_offset(1 << 50).into_backend())
    };
    Suite::starting("memory", start).with_paused_time().with_version(Suite::VERSION).run()
}
