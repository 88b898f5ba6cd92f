//! The events for logs and metrics. Under a paused clock.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures_util::future::join_all;
use lock_core::{ErrorKind, Op, TestLocks};
use tokio::time::sleep;
use tracing::field::{Field, Visit};
use tracing::span::{Attributes, Id, Record};
use tracing::{Event, Metadata, Subscriber};

const TTL: Duration = Duration::from_secs(30);

/// Keeps every event of this library as one line.
#[derive(Clone, Default)]
struct Lines(Arc<Mutex<Vec<String>>>);

impl Lines {
    /// Removes and returns the lines so far.
    fn drain(&self) -> Vec<String> {
        std::mem::take(&mut *self.0.lock().unwrap())
    }
}

fn event_names(lines: &[String]) -> Vec<&str> {
    lines.iter().map(|line| line.split(' ').next().unwrap_or_default()).collect()
}

struct Line(String);

impl Visit for Line {
    fn record_debug(&mut self, field: &Field, value: &dyn std::fmt::Debug) {
        self.0 += &format!(" {field}={value:?}");
    }
}

impl Subscriber for Lines {
    fn enabled(&self, metadata: &Metadata<'_>) -> bool {
        metadata.target().starts_with("lock_core")
    }

    fn new_span(&self, _: &Attributes<'_>) -> Id {
        Id::from_u64(1)
    }

    fn record(&self, _: &Id, _: &Record<'_>) {}

    fn record_follows_from(&self, _: &Id, _: &Id) {}

    fn event(&self, event: &Event<'_>) {
        let mut line = Line(event.metadata().name().to_owned());
        event.record(&mut line);
        self.0.lock().expect("no test panics while it holds this").push(line.0);
    }

    fn enter(&self, _: &Id) {}

    fn exit(&self, _: &Id) {}
}

#[tokio::test(start_paused = true)]
async fn each_step_of_a_locks_life_is_logged() {
    let lines = Lines::default();
    let _collecting = tracing::subscriber::set_default(lines.clone());
    let locks = TestLocks::new();
    let elsewhere = locks.hold_elsewhere("a").await;
    lines.drain();
    let acquire = tokio::spawn({
        let lock = locks.client().lock("a").ttl(TTL);
        async move { lock.acquire().await }
    });
    sleep(Duration::from_secs(130)).await;
    elsewhere.release().await.unwrap();
    let guard = acquire.await.unwrap().unwrap();
    let logged = lines.drain();
    let names = event_names(&logged);
    assert_eq!(names, ["lock.waiting", "lock.waiting", "lock.released", "lock.acquired"], "{logged:#?}");
    let acquired = logged.last().unwrap();
    assert!(acquired.contains("name=a") && acquired.contains(&format!("token={}", guard.token())), "{acquired}");
    assert!(acquired.contains(&guard.owner().to_string()), "{acquired}");

    locks.hang(Op::Extend);
    guard.lost().await;
    sleep(TTL).await;
    let mut logged = lines.drain();
    logged.retain(|line| !line.starts_with("lock.extension_failed "));
    let names = event_names(&logged);
    assert_eq!(names[..2], ["lock.at_risk", "lock.lost"], "{logged:#?}");
    let lost = &logged[1];
    assert!(lost.contains("reason=the lease expired"), "{lost}");
}

#[tokio::test(start_paused = true)]
async fn a_failed_acquisition_is_reported_with_the_reason() {
    let lines = Lines::default();
    let _collecting = tracing::subscriber::set_default(lines.clone());
    let locks = TestLocks::new();
    let _elsewhere = locks.hold_elsewhere("a").await;
    lines.drain();
    locks.client().lock("a").wait(TTL).acquire().await.unwrap_err();
    let waited = lines.drain();
    assert!(waited[0].starts_with("lock.not_acquired "), "{waited:#?}");
    assert!(waited[0].contains(" name=a ") && waited[0].ends_with("another client holds it"), "{waited:#?}");
    locks.fail_next(Op::TryAcquire, ErrorKind::Denied);
    locks.client().lock("b").acquire().await.unwrap_err();
    let refused = lines.drain();
    assert!(refused[0].starts_with("lock.not_acquired ") && refused[0].contains(" name=b "), "{refused:#?}");
    // Neither a contended single attempt nor a cancelled wait is logged.
    assert!(locks.client().lock("a").try_acquire().await.unwrap().is_none());
    tokio::time::timeout(TTL, locks.client().lock("a").acquire()).await.unwrap_err();
    sleep(TTL).await;
    assert_eq!(lines.drain(), [""; 0]);
}

#[tokio::test(start_paused = true)]
async fn shedding_is_logged_with_its_cause_and_rate_limited() {
    let lines = Lines::default();
    let _collecting = tracing::subscriber::set_default(lines.clone());
    let service = TestLocks::new();
    let locks = service.client();
    service.hang(Op::TryAcquire);
    join_all((0..1000).map(|number| locks.lock(number.to_string()).wait(TTL / 10).acquire())).await;
    let mut lines = lines.drain();
    lines.retain(|line| line.starts_with("lock.shed "));
    assert_eq!(lines.len(), 3, "{lines:#?}");
    assert!(lines[0].contains("no response from the service; the request was not sent"), "{lines:#?}");
}
