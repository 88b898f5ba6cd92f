//! Connects to the service, within the time that `--wait` allows.
use std::time::Duration;

use lock_core::internal::Backoff;
use lock_core::{Clock, LockClient};
use tokio::time::{sleep, timeout};

use crate::exit::{Failure, Status, say};
use crate::metrics::Connecting;
use crate::run::waiting::{FIRST_NOTICE, NEXT_NOTICE};
use crate::service::Service;

const BACKOFF: Backoff = Backoff::new(Duration::from_millis(50), Duration::from_secs(1));

/// Returns what is left of `wait`. An unavailable service is retried only if there is a `wait`.
///
/// The first attempt is never cut short, so that a short wait succeeds wherever no wait does.
pub(crate) async fn connect(
    service: &Service,
    locks: &LockClient,
    wait: Option<Duration>,
    metrics: &Connecting,
) -> Result<Option<Duration>, Failure> {
    let clock = Clock::system();
    let started = clock.now();
    let left = || wait.map(|wait| wait.saturating_sub(clock.now().since(started)));
    let mut next_notice = started + FIRST_NOTICE;
    let mut backoff = BACKOFF;
    let check = async || {
        let started = clock.now();
        service.check(locks).await.inspect_err(|_| metrics.attempt_failed(clock.now().since(started)))
    };
    let mut result = check().await;
    loop {
        let (failure, left) = match (result, left()) {
            (Ok(()), left) => return Ok(left),
            (Err(failure), Some(left)) if failure.status == Status::UNAVAILABLE && !left.is_zero() => (failure, left),
            (Err(failure), _) => return Err(failure),
        };
        if clock.now() >= next_notice {
            say(format_args!("waiting for the service: {}", failure.message));
            next_notice = clock.now() + NEXT_NOTICE;
        }
        let retry = async {
            sleep(backoff.advance()).await;
            check().await
        };
        result = timeout(left, retry).await.map_err(|_| failure)?;
    }
}
