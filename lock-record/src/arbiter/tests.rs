use tokio::time::sleep;

use super::*;
use crate::store::Stored;
use crate::tests::store::LoggingStore;
use crate::tests::{NOW, holder, ms, name, waiter};

/// Another client's pause.
const PAUSE: Pause = Pause { id: 1, client: 2, millis: 900 };

const CONTENDER: Contender = Contender {
    client: Client { id: 1, attempt_time: Duration::from_millis(10) },
    is_extension: false,
    max_pause: Duration::from_secs(2),
};

fn key() -> Key {
    Kind::Lock.key(&name("a"))
}

fn arbiter() -> Arbiter<LoggingStore> {
    Arbiter::new(Arc::new(StoreAccess::new(Arc::default())))
}

/// Returns a record that was just written.
fn record(pause: Option<Pause>) -> Record {
    let mut record = Record::new(key().name);
    record.written = NOW;
    record.traffic.pause = pause;
    record
}

/// Prepares a write that releases all holders of `stored`. Returns its delay, and the traffic that it would store.
async fn prepare(
    arbiter: &Arbiter<LoggingStore>,
    stored: &Record,
    contender: Contender,
) -> (Option<Duration>, Traffic) {
    let snapshot = Snapshot::new(NOW, Some(Stored::new((), Ok(stored.clone()))));
    let mut record = stored.clone();
    record.holders.clear();
    let delay = arbiter.before_write(&key(), &snapshot, &mut record, contender).await;
    (delay, record.traffic)
}

async fn delay(arbiter: &Arbiter<LoggingStore>, stored: &Record, contender: Contender) -> Option<Duration> {
    let (delay, _) = prepare(arbiter, stored, contender).await;
    delay
}

async fn request(arbiter: &Arbiter<LoggingStore>, pause: Pause, served: Option<u32>) {
    write_request(Arc::clone(&arbiter.records), request_key(&key()), pause, served, NOW).await.unwrap();
}

/// Returns the stored request, after the background tasks have run.
async fn requested(arbiter: &Arbiter<LoggingStore>) -> Option<Pause> {
    sleep(ms(1)).await;
    read_request(&arbiter.records, &key()).await
}

#[test]
fn a_pause_exempts_its_requester_and_starving_clients_that_are_about_as_slow() {
    for (id, attempt_time, is_starving, is_exempt) in
        [(PAUSE.client, 1, false, true), (1, 200, true, true), (1, 199, true, false), (1, 200, false, false)]
    {
        let contender = Contender { client: Client { id, attempt_time: ms(attempt_time) }, ..CONTENDER };
        let actual = contender.is_exempt(is_starving, PAUSE, &record(None), &record(None), NOW);
        assert_eq!(actual, is_exempt, "{id}, {attempt_time} ms, {is_starving}");
    }
}

#[test]
fn while_holders_are_overdue_a_pause_exempts_only_the_writes_that_serve_them() {
    let slow = Contender { client: Client { id: 1, attempt_time: PAUSE.duration() }, ..CONTENDER };
    let overdue = |count| {
        let mut record = record(None);
        record.holders = vec![holder(NOW, NOW + ms(1)); count];
        record
    };
    assert_eq!([1, 2].map(|left| slow.is_exempt(true, PAUSE, &overdue(2), &overdue(left), NOW)), [true, false]);

    let mut none_overdue = record(None);
    none_overdue.holders = vec![holder(NOW, NOW), holder(NOW + ms(1), NOW + ms(2))];
    assert!(slow.is_exempt(true, PAUSE, &none_overdue, &none_overdue, NOW));
}

#[tokio::test(start_paused = true)]
async fn a_client_rereads_the_record_during_a_pause_and_then_ends_the_pause() {
    let arbiter = arbiter();
    let paused = record(Some(PAUSE));
    assert_eq!(delay(&arbiter, &paused, CONTENDER).await, Some(ms(150)));
    sleep(ms(850)).await;
    assert_eq!(delay(&arbiter, &paused, CONTENDER).await, Some(ms(50)));
    sleep(ms(50)).await;
    let (delay, traffic) = prepare(&arbiter, &paused, CONTENDER).await;
    assert_eq!((delay, traffic.pause), (None, None));
}

#[tokio::test(start_paused = true)]
async fn a_write_waits_for_at_most_an_eighth_of_the_ttl_of_a_grant_that_it_changes() {
    let arbiter = arbiter();
    let mut paused = record(Some(PAUSE));
    // The TTL is 800 ms, and the deadline includes the store's margin of 1 s.
    paused.holders.push(holder(NOW + ms(400), NOW + ms(1800)));
    for (step, is_delayed) in [(0, true), (99, true), (1, false)] {
        sleep(ms(step)).await;
        assert_eq!(delay(&arbiter, &paused, CONTENDER).await.is_some(), is_delayed, "{step}");
    }
}

#[tokio::test(start_paused = true)]
async fn only_an_extension_ignores_a_second_pause() {
    for (is_extension, expected) in [(false, Some(ms(150))), (true, None)] {
        let arbiter = arbiter();
        let contender = Contender { is_extension, ..CONTENDER };
        assert_eq!(delay(&arbiter, &record(Some(PAUSE)), contender).await, Some(ms(150)));
        sleep(ms(850)).await;
        assert_eq!(delay(&arbiter, &record(Some(Pause { id: 2, ..PAUSE })), contender).await, expected);
    }
}

#[tokio::test(start_paused = true)]
async fn the_pause_of_an_idle_record_is_dropped() {
    // The age includes the store's margin of 1 s.
    for (age, expected) in [(4999, Some(PAUSE)), (5000, None)] {
        let mut paused = record(Some(PAUSE));
        paused.written = NOW.saturating_sub(ms(age));
        let (_, traffic) = prepare(&arbiter(), &paused, CONTENDER).await;
        assert_eq!(traffic.pause, expected, "{age} ms");
    }
}

#[tokio::test(start_paused = true)]
async fn a_contended_record_is_checked_for_a_request_more_often() {
    let arbiter = arbiter();
    request(&arbiter, PAUSE, None).await;
    for (holders, waiters, interval) in [(0, 0, 32), (1, 0, 32), (1, 1, 8), (2, 0, 8)] {
        let mut stored = record(None);
        stored.holders = vec![holder(NOW, NOW); holders];
        stored.queue.waiters = vec![waiter(NOW); waiters];
        for write in 1..=interval {
            (_, stored.traffic) = prepare(&arbiter, &stored, CONTENDER).await;
            assert_eq!(stored.traffic.pause.is_some(), write == interval, "{holders}, {waiters}, {write}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_client_without_time_for_another_attempt_does_not_check_for_a_request() {
    let arbiter = arbiter();
    request(&arbiter, PAUSE, None).await;
    let mut stored = record(None);
    stored.traffic.writes = u32::MAX;
    for (max_pause, expected) in [(10, None), (11, Some(PAUSE))] {
        let (_, traffic) = prepare(&arbiter, &stored, Contender { max_pause: ms(max_pause), ..CONTENDER }).await;
        assert_eq!(traffic.pause, expected, "{max_pause} ms");
    }
}

/// Reports `count` conflicts, of which the last follows the others after `duration`. Each read has the time `read_at`.
async fn conflict(arbiter: &Arbiter<LoggingStore>, count: u32, duration: Duration, read_at: ServerTime) {
    let snapshot = Snapshot::new(read_at, Some(Stored::new((), Ok(record(None)))));
    for _ in 1..count {
        arbiter.on_conflict(&key(), &snapshot, CONTENDER);
    }
    sleep(duration).await;
    arbiter.on_conflict(&key(), &snapshot, CONTENDER);
}

#[tokio::test(start_paused = true)]
async fn a_client_requests_a_pause_after_enough_conflicts_over_enough_time() {
    for (count, duration, expected) in [(3, 500, Some(ms(30))), (2, 500, None), (3, 499, None)] {
        let arbiter = arbiter();
        conflict(&arbiter, count, ms(duration), NOW).await;
        assert_eq!(requested(&arbiter).await.map(Pause::duration), expected, "{count} in {duration} ms");
    }
}

#[tokio::test(start_paused = true)]
async fn the_first_request_is_recent_although_the_time_of_a_missing_record_lags() {
    let arbiter = arbiter();
    // The store reports `NOW` for the request's record.
    let actual_time = NOW + ms(60_000);
    conflict(&arbiter, 3, ms(500), actual_time).await;
    assert!(requested(&arbiter).await.is_some());
    let snapshot = arbiter.records.read(&request_key(&key())).await.unwrap();
    assert!(is_recent(&arbiter.records, snapshot.valid_record().unwrap(), actual_time));
}

#[tokio::test(start_paused = true)]
async fn a_success_or_a_close_cancels_a_request() {
    let ends: [fn(&Arbiter<LoggingStore>); 2] = [|arbiter| arbiter.on_success(&key()), Arbiter::close];
    for end in ends {
        let arbiter = arbiter();
        conflict(&arbiter, 3, ms(500), NOW).await;
        end(&arbiter);
        assert_eq!(requested(&arbiter).await, None);
    }
}

#[tokio::test(start_paused = true)]
async fn a_request_replaces_only_a_shorter_or_a_served_one() {
    for (millis, served, is_replaced) in [(900, None, false), (901, None, true), (900, Some(PAUSE.id), true)] {
        let arbiter = arbiter();
        let second = Pause { id: 2, client: 1, millis };
        request(&arbiter, PAUSE, None).await;
        request(&arbiter, second, served).await;
        assert_eq!(requested(&arbiter).await, Some(if is_replaced { second } else { PAUSE }));
    }
}

#[test]
fn a_name_is_truncated_only_as_far_as_its_request_key_needs() {
    for (length, kept) in [(505, 505), (506, 505)] {
        let key = request_key(&Kind::Lock.key(&name(&"a".repeat(length))));
        assert_eq!(key.name.as_str(), "a".repeat(kept) + "/.pause");
    }
}
