//! Which errors a takeover and a semaphore retry, and for how long. The clock is paused.
use lock_core::unstable::FirstAttempt;
use lock_core::{ErrorKind, Op, TestLocks};
use tokio::time::Instant;

use crate::takeover::{SECOND, client};

#[tokio::test(start_paused = true)]
async fn a_takeover_does_not_retry_a_rejection() {
    for op in [Op::ReadWatermark, Op::RaiseWatermark] {
        let service = TestLocks::new();
        service.fail_next(op, ErrorKind::Denied);
        assert_eq!(client(&service).lock("a").await.unwrap_err().kind(), ErrorKind::Denied, "{op:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn the_takeover_of_a_job_retries_for_the_time_to_connect_and_call() {
    let service = TestLocks::new();
    for _ in 0..100 {
        service.fail_next(Op::ReadWatermark, ErrorKind::Unavailable);
    }
    let started = Instant::now();
    let error = client(&service).lock("a").retry_short_lived_errors().try_acquire().await.unwrap_err();
    assert_eq!(error.kind(), ErrorKind::Unavailable);
    assert_eq!(started.elapsed(), SECOND * 15);
}

#[tokio::test(start_paused = true)]
async fn a_semaphore_retries_its_first_request_only_if_the_service_was_unavailable() {
    for (kind, expected) in [(ErrorKind::Unavailable, Ok(())), (ErrorKind::Denied, Err(ErrorKind::Denied))] {
        let service = TestLocks::new();
        service.fail_next(Op::TryAcquire, kind);
        let acquired = service.client().semaphore("gpu", 1).acquire().await;
        assert_eq!(acquired.map(drop).map_err(|error| error.kind()), expected);
    }
}
