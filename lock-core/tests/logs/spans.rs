//! The spans `lock.acquire` and `lock.hold`, on a paused clock.
use std::collections::BTreeMap;
use std::fmt::Debug;
use std::future::pending;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use lock_core::{ErrorKind, Op, TestLocks};
use tokio::time::{Instant, sleep, timeout};
use tracing::field::{Field, Visit};
use tracing::span::{Attributes, Id, Record};
use tracing::subscriber::DefaultGuard;
use tracing::{Instrument, Subscriber, info_span};
use tracing_subscriber::layer::{Context, Layer, SubscriberExt};
use tracing_subscriber::registry::LookupSpan;

const SECOND: Duration = Duration::from_secs(1);

/// Keeps a line for each closed span, with its ancestors, its duration in whole seconds, and its fields.
#[derive(Clone, Default)]
struct Trace(Arc<Mutex<Vec<String>>>);

impl Trace {
    fn start() -> (Self, DefaultGuard) {
        let trace = Self::default();
        (trace.clone(), tracing::subscriber::set_default(tracing_subscriber::registry().with(trace)))
    }

    /// Removes and returns the lines so far.
    fn drain(&self) -> Vec<String> {
        std::mem::take(&mut *self.0.lock().unwrap())
    }
}

struct OpenSpan {
    start: Instant,
    fields: BTreeMap<&'static str, String>,
}

impl Visit for OpenSpan {
    fn record_debug(&mut self, field: &Field, value: &dyn Debug) {
        self.fields.insert(field.name(), format!("{value:?}").replace('"', ""));
    }
}

impl<S: Subscriber + for<'a> LookupSpan<'a>> Layer<S> for Trace {
    fn on_new_span(&self, attributes: &Attributes<'_>, id: &Id, context: Context<'_, S>) {
        let mut open = OpenSpan { start: Instant::now(), fields: BTreeMap::new() };
        attributes.record(&mut open);
        context.span(id).unwrap().extensions_mut().insert(open);
    }

    fn on_record(&self, id: &Id, values: &Record<'_>, context: Context<'_, S>) {
        values.record(context.span(id).unwrap().extensions_mut().get_mut::<OpenSpan>().unwrap());
    }

    fn on_close(&self, id: Id, context: Context<'_, S>) {
        let span = context.span(&id).unwrap();
        let OpenSpan { start, fields } = span.extensions_mut().remove().unwrap();
        let path = Vec::from_iter(span.scope().from_root().map(|span| span.name())).join("/");
        let mut line = format!("{path} {}s", start.elapsed().as_secs());
        for (field, value) in fields {
            assert!(include_str!("../../../docs/reference/monitoring.md").contains(&format!("`{field}`")), "{field}");
            line += &format!(" {}={value}", field.trim_start_matches("lock."));
        }
        self.0.lock().unwrap().push(line);
    }
}

#[tokio::test(start_paused = true)]
async fn the_wait_and_the_body_of_run_are_children_of_the_caller() {
    let service = TestLocks::new();
    let other = service.hold_elsewhere("a").await;
    let (trace, _subscriber) = Trace::start();
    tokio::spawn(async move {
        sleep(2 * SECOND).await;
        drop(other);
    });
    // The future is created outside of the request.
    let run = service.client().lock("a").run(async |lease| {
        sleep(3 * SECOND).instrument(info_span!("query")).await;
        lease.token()
    });
    let token = run.instrument(info_span!("request")).await.unwrap();
    let expected = [
        &format!("request/lock.acquire 2s mode=exclusive name=a outcome=acquired token={token}"),
        "request/lock.hold/query 3s",
        &format!("request/lock.hold 3s name=a outcome=released token={token}"),
        "request 5s",
    ];
    assert_eq!(trace.drain(), expected);
}

#[tokio::test(start_paused = true)]
async fn a_request_closes_although_its_guard_lives_on() {
    let (trace, _subscriber) = Trace::start();
    let locks = TestLocks::new().client();
    let guard = locks.lock("a").shared().acquire().instrument(info_span!("request")).await.unwrap();
    let acquire = format!("request/lock.acquire 0s mode=shared name=a outcome=acquired token={}", guard.token());
    assert_eq!(trace.drain(), [&acquire, "request 0s"]);
    sleep(100 * SECOND).await;
    guard.finish().await.unwrap();
    assert_eq!(trace.drain(), [""; 0]);
}

#[tokio::test(start_paused = true)]
async fn only_an_acquisition_that_fails_for_another_reason_than_contention_is_an_error() {
    let service = TestLocks::new();
    let _other = service.hold_elsewhere("a").await;
    let (trace, _subscriber) = Trace::start();
    let lock = service.client().lock("a");
    assert!(lock.try_acquire().await.unwrap().is_none());
    lock.clone().wait(2 * SECOND).acquire().await.unwrap_err();
    timeout(3 * SECOND, lock.acquire()).await.unwrap_err();
    for kind in [ErrorKind::Denied, ErrorKind::Unavailable] {
        service.fail_next(Op::TryAcquire, kind);
        lock.try_acquire().await.unwrap_err();
    }
    service.client().lock("\n").acquire().await.unwrap_err();
    let expected = [
        "lock.acquire 0s mode=exclusive name=a outcome=contended",
        "lock.acquire 2s mode=exclusive name=a outcome=timeout",
        "lock.acquire 3s mode=exclusive name=a outcome=cancelled",
        "lock.acquire 0s mode=exclusive name=a outcome=error otel.status_code=ERROR",
        "lock.acquire 0s mode=exclusive name=a outcome=unavailable otel.status_code=ERROR",
        "lock.acquire 0s mode=exclusive outcome=error otel.status_code=ERROR",
    ];
    assert_eq!(trace.drain(), expected);
}

#[tokio::test(start_paused = true)]
async fn a_hold_is_cancelled_or_lost() {
    let (trace, _subscriber) = Trace::start();
    let lock = TestLocks::new().client().lock("a");
    timeout(SECOND, lock.run(|_| pending::<()>())).await.unwrap_err();
    assert!(trace.drain()[1].starts_with("lock.hold 1s name=a outcome=cancelled token="));
    lock.max_hold(2 * SECOND).run(|_| pending::<()>()).await.unwrap_err();
    let hold = &trace.drain()[1];
    assert!(hold.contains(" name=a outcome=lost token=") && hold.ends_with(" otel.status_code=ERROR"), "{hold}");
}

#[tokio::test(start_paused = true)]
async fn the_hold_of_spawn_lasts_until_its_release_although_the_caller_is_dropped() {
    let service = TestLocks::new();
    let guard = service.client().lock("a").await.unwrap();
    let token = guard.token();
    let (trace, _subscriber) = Trace::start();
    service.delay_next(Op::Release, SECOND);
    drop(info_span!("request").in_scope(|| guard.spawn(|_| sleep(3 * SECOND).instrument(info_span!("query")))));
    sleep(10 * SECOND).await;
    let hold = format!("request/lock.hold 4s name=a outcome=released token={token}");
    assert_eq!(trace.drain(), ["request/lock.hold/query 3s", &hold, "request 4s"]);
}

#[tokio::test(start_paused = true)]
async fn a_spawned_body_that_loses_its_lock_is_an_error() {
    let service = TestLocks::new();
    let guard = service.client().lock("a").await.unwrap();
    let (trace, _subscriber) = Trace::start();
    let running = guard.spawn(|_| pending::<()>());
    service.evict("a").await;
    running.await.unwrap_err();
    sleep(SECOND).await;
    let [hold] = &trace.drain()[..] else { panic!("expected one span") };
    assert!(hold.contains(" name=a outcome=lost token=") && hold.ends_with(" otel.status_code=ERROR"), "{hold}");
}

#[tokio::test(start_paused = true)]
async fn a_set_and_a_permit_have_one_span_of_each_kind() {
    let (trace, _subscriber) = Trace::start();
    let locks = TestLocks::new().client();
    let set = locks.all([locks.lock("b"), locks.lock("a")]);
    let token = set.run(async |leases| leases.token("a").unwrap()).await.unwrap();
    let expected = [
        format!("lock.acquire 0s count=2 mode=exclusive name=a outcome=acquired token={token}"),
        format!("lock.hold 0s count=2 name=a outcome=released token={token}"),
    ];
    assert_eq!(trace.drain(), expected);

    let (slot, token) = locks.semaphore("gpu", 4).run(async |slot, lease| (slot, lease.token())).await.unwrap();
    let expected = [
        format!("lock.acquire 0s mode=exclusive name=gpu outcome=acquired slot={slot} token={token}"),
        format!("lock.hold 0s name=gpu outcome=released slot={slot} token={token}"),
    ];
    assert_eq!(trace.drain(), expected);
}

#[tokio::test(start_paused = true)]
async fn a_term_of_a_leader_has_no_span() {
    let (trace, _subscriber) = Trace::start();
    let election = TestLocks::new().client().election("leader");
    let term = election.campaign(async |lease| {
        sleep(SECOND).instrument(info_span!("work")).await;
        lease.token()
    });
    let token = term.await.unwrap().unwrap();
    let acquire = format!("lock.acquire 0s mode=exclusive name=leader outcome=acquired token={token}");
    assert_eq!(trace.drain(), [&acquire, "work 1s"]);
}

#[tokio::test(start_paused = true)]
async fn each_run_of_a_periodic_job_has_its_own_spans() {
    let (trace, _subscriber) = Trace::start();
    let job = TestLocks::new().client().lock("report").every(60 * SECOND);
    let tokens = Mutex::new(Vec::new());
    let runs = job.run_until_stopped(async |lease| {
        let mut tokens = tokens.lock().unwrap();
        tokens.push(lease.token());
        if tokens.len() == 3 {
            job.stop();
        }
        Ok::<(), String>(())
    });
    runs.await.unwrap();
    let spans_of_run = |token| {
        let acquire = format!("lock.acquire 0s mode=exclusive name=report outcome=acquired token={token}");
        [acquire, format!("lock.hold 0s name=report outcome=released token={token}")]
    };
    assert_eq!(trace.drain(), Vec::from_iter(tokens.into_inner().unwrap().into_iter().flat_map(spans_of_run)));
}

#[tokio::test(start_paused = true)]
async fn a_health_check_has_no_span() {
    let (trace, _subscriber) = Trace::start();
    TestLocks::new().client().check_health(SECOND).await.unwrap();
    assert_eq!(trace.drain(), [""; 0]);
}
