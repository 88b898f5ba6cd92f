use std::sync::Arc;

use lock_core::{Error, FencingToken, Grant};
use tokio::time::sleep;

use super::*;

const TTL: Duration = Duration::from_secs(1);
/// The time from a request until its deadline: the TTL without the margin for clock drift.
const VALID: Duration = Duration::from_millis(996);
const TICK: Duration = Duration::from_millis(1);

struct Fixture {
    monitor: Monitor,
    reports: Arc<Mutex<Vec<String>>>,
}

impl Fixture {
    fn new() -> Self {
        let reports = Arc::<Mutex<Vec<String>>>::default();
        let sink = Arc::clone(&reports);
        Self { monitor: Monitor::new(Clock::tokio(), move |report| lock(&sink).push(report)), reports }
    }

    /// Grants the lock to a new claim, with a response that takes `latency`.
    async fn grant(&self, mode: Mode, latency: Duration) -> Claim {
        let mut claim = Claim::new(LockName::new("a").unwrap(), TTL);
        claim.mode = mode;
        let grant = Attempt::Granted(Grant::new(FencingToken::new(1).unwrap(), TTL));
        self.monitor.acquire(&claim, after(latency, grant)).await.unwrap();
        claim
    }

    async fn holder(&self) -> Claim {
        self.grant(Mode::Exclusive, Duration::ZERO).await
    }

    fn has_reported(&self, part: &str) -> bool {
        let reports = lock(&self.reports);
        assert!(reports.iter().all(|report| report.contains(part)), "{reports:?}");
        !reports.is_empty()
    }
}

async fn after<T>(latency: Duration, response: T) -> Result<T> {
    sleep(latency).await;
    Ok(response)
}

#[tokio::test(start_paused = true)]
async fn a_loss_is_reported_only_if_its_response_precedes_the_deadline() {
    for (latency, is_reported) in [(VALID - TICK, true), (VALID, false)] {
        let fixture = Fixture::new();
        let claim = fixture.holder().await;
        fixture.monitor.extend(&claim, after(latency, Extension::Lost)).await.unwrap();
        assert_eq!(fixture.has_reported("extend returned Lost 1ms before the deadline"), is_reported);
    }
}

#[tokio::test(start_paused = true)]
async fn an_extension_moves_the_deadline() {
    let fixture = Fixture::new();
    let claim = fixture.holder().await;
    fixture.monitor.extend(&claim, after(TICK, Extension::extended(TTL * 2))).await.unwrap();
    fixture.monitor.extend(&claim, after(TTL, Extension::Lost)).await.unwrap();
    assert!(fixture.has_reported("extend returned Lost"));
}

#[tokio::test(start_paused = true)]
async fn a_release_may_overtake_an_extension_and_may_be_repeated() {
    let fixture = Fixture::new();
    let claim = fixture.holder().await;
    let extension = fixture.monitor.extend(&claim, after(TICK * 2, Extension::Lost));
    let release = fixture.monitor.release(&claim, after(TICK, Release::Released));
    tokio::try_join!(extension, release).unwrap();
    fixture.monitor.release(&claim, after(TICK, Release::NotHeld)).await.unwrap();
    assert!(!fixture.has_reported(""));
}

#[tokio::test(start_paused = true)]
async fn not_held_is_reported_unless_the_release_may_have_been_resent_or_the_claim_is_in_doubt() {
    for (latency, is_in_doubt, is_reported) in
        [(EARLIEST_RETRY - TICK, false, true), (EARLIEST_RETRY, false, false), (TICK, true, false)]
    {
        let fixture = Fixture::new();
        let mut claim = fixture.holder().await;
        claim.unsure = is_in_doubt;
        fixture.monitor.release(&claim, after(latency, Release::NotHeld)).await.unwrap();
        assert_eq!(fixture.has_reported("release returned NotHeld"), is_reported);
    }
}

#[tokio::test(start_paused = true)]
async fn a_second_grant_is_reported_only_if_it_conflicts_and_both_are_valid() {
    use Mode::{Exclusive, Shared};
    for (first, second, latency, is_reported) in [
        (Exclusive, Exclusive, VALID - TICK, true),
        (Exclusive, Exclusive, VALID, false),
        (Shared, Exclusive, TICK, true),
        (Exclusive, Shared, TICK, true),
        (Shared, Shared, TICK, false),
    ] {
        let fixture = Fixture::new();
        fixture.grant(first, Duration::ZERO).await;
        fixture.grant(second, latency).await;
        assert_eq!(fixture.has_reported("two concurrent holders"), is_reported, "{first:?} {second:?} {latency:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_grant_that_has_expired_in_transit_does_not_conflict_with_its_successor() {
    let fixture = Fixture::new();
    let successor = async {
        sleep(TTL).await;
        fixture.holder().await
    };
    tokio::join!(fixture.grant(Mode::Exclusive, TTL + TICK), successor);
    assert!(!fixture.has_reported(""));
}

#[tokio::test(start_paused = true)]
async fn a_force_release_excuses_losses_but_not_errors() {
    let fixture = Fixture::new();
    let claim = fixture.holder().await;
    let force_release = async { fixture.monitor.allow_losses() };
    tokio::join!(fixture.monitor.release(&claim, after(TICK, Release::NotHeld)), force_release).0.unwrap();
    fixture.holder().await;
    fixture.holder().await;
    let fails = |kind| fixture.monitor.other("list", &[], async move { Err::<(), _>(Error::new(kind, "no")) });
    fails(ErrorKind::Unavailable).await.unwrap_err();
    assert!(!fixture.has_reported(""));
    fails(ErrorKind::Denied).await.unwrap_err();
    assert!(fixture.has_reported("from list, got error Denied: no"));
}

#[tokio::test(start_paused = true)]
async fn only_a_claim_without_a_grant_may_be_rejected() {
    let fixture = Fixture::new();
    let rejection = || async { Err(Error::new(ErrorKind::InvalidConfig, "no")) };
    let unknown = Claim::new(LockName::new("a").unwrap(), TTL);
    fixture.monitor.extend(&unknown, rejection()).await.unwrap_err();
    assert!(!fixture.has_reported(""));
    fixture.monitor.extend(&fixture.holder().await, rejection()).await.unwrap_err();
    assert!(fixture.has_reported("from extend, got error InvalidConfig"));
}
