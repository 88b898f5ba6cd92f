//! Conformance runs with the default suite version.
use std::process::ExitCode;
use std::sync::Arc;

use lock_conformance::{Service, Suite};
use lock_core::{Clock, MemoryBackend};

use crate::backend::TableBackend;
use crate::wrapper::Wrapper;

fn run(suite: Suite) -> ExitCode {
    suite.with_paused_time().with_parallelism(1).run_with(["conformance".into(), "--quiet".into()])
}

#[test]
fn a_backend_passes_with_its_pinned_skips() {
    let suite: Suite = Suite::starting("table", || -> Result<Service, String> {
        let backend: TableBackend = TableBackend::new(Clock::tokio());
        Ok(Service::new(move || backend.clone()))
    });
    assert_eq!(run(suite.with_expected_skips(include_str!("skips.txt").lines())), ExitCode::SUCCESS);
}

#[test]
fn a_wrapping_backend_passes_without_skips() {
    let suite: Suite = Suite::starting("wrapper", || -> Result<Service, String> {
        let backend: MemoryBackend = MemoryBackend::with_clock(Clock::tokio());
        Ok(Service::from(move || Wrapper(Arc::new(backend.clone()))))
    });
    assert_eq!(run(suite), ExitCode::SUCCESS);
}
