//! Each limit on an input accepts its last value, and refuses the next one.
use std::time::Duration;

use lock_core::internal::{parse_watermark, read_large_text, read_text};
use lock_core::{ErrorKind, FencingToken, Lock, LockClient, LockUrl, MemoryBackend, Result, TestLocks};

const NANOSECOND: Duration = Duration::from_nanos(1);
const SECOND: Duration = Duration::from_secs(1);
const SHORTEST_TTL: Duration = Duration::from_millis(10);
const DAY: Duration = Duration::from_secs(24 * 60 * 60);

/// Pairs of the last valid duration and the first invalid one, for a TTL and for a takeover delay.
const DURATION_LIMITS: [(Duration, Duration); 2] =
    [(SHORTEST_TTL, SHORTEST_TTL.saturating_sub(NANOSECOND)), (DAY, DAY.saturating_add(NANOSECOND))];

#[track_caller]
fn assert_limit<T>(last_valid: Result<T>, first_invalid: Result<T>, kind: ErrorKind) {
    last_valid.unwrap();
    assert_eq!(first_invalid.err().map(|error| error.kind()), Some(kind));
}

async fn acquire(configure: impl FnOnce(Lock) -> Lock) -> Result<()> {
    configure(TestLocks::new().client().lock("a")).acquire().await.map(drop)
}

#[tokio::test(start_paused = true)]
async fn a_ttl_is_between_10_ms_and_a_day() {
    let with_ttl = async |ttl| acquire(|lock| lock.ttl(ttl)).await;
    for (valid, invalid) in DURATION_LIMITS {
        assert_limit(with_ttl(valid).await, with_ttl(invalid).await, ErrorKind::InvalidConfig);
    }
}

#[tokio::test(start_paused = true)]
async fn an_extension_is_at_most_a_day() {
    let guard = TestLocks::new().client().lock("a").await.unwrap();
    assert_limit(guard.extend(DAY).await, guard.extend(DAY + NANOSECOND).await, ErrorKind::InvalidConfig);
}

#[test]
fn a_takeover_delay_is_between_the_shortest_ttl_and_a_day() {
    let with_delay = |delay| LockClient::builder(MemoryBackend::new()).takeover_delay(delay);
    for (valid, invalid) in DURATION_LIMITS {
        assert_limit(with_delay(valid), with_delay(invalid), ErrorKind::InvalidConfig);
    }
}

#[tokio::test(start_paused = true)]
async fn a_ttl_is_at_most_the_takeover_delay() {
    let locks = crate::takeover::client(&TestLocks::new());
    let with_ttl = async |ttl| locks.lock("a").ttl(ttl).await.map(drop);
    let delay = crate::takeover::DELAY;
    assert_limit(with_ttl(delay).await, with_ttl(delay + NANOSECOND).await, ErrorKind::InvalidConfig);
}

#[tokio::test(start_paused = true)]
async fn min_hold_is_at_most_max_hold() {
    let with_min_hold = async |min_hold| acquire(|lock| lock.max_hold(SECOND).min_hold(min_hold)).await;
    assert_limit(with_min_hold(SECOND).await, with_min_hold(SECOND + NANOSECOND).await, ErrorKind::InvalidConfig);
}

#[tokio::test(start_paused = true)]
async fn a_label_has_at_most_256_bytes() {
    let with_label = async |length| acquire(|lock| lock.label("x".repeat(length))).await;
    assert_limit(with_label(256).await, with_label(257).await, ErrorKind::InvalidConfig);
}

#[tokio::test(start_paused = true)]
async fn the_record_of_a_job_has_at_most_512_bytes() {
    let lock = TestLocks::new().client().lock("a");
    let read = async |length| lock.clone().job("x".repeat(length - "a/job/".len())).last_period().await;
    assert_limit(read(512).await, read(513).await, ErrorKind::InvalidName);
}

#[test]
fn a_namespace_has_1_to_64_bytes() {
    let with_namespace = |length| LockClient::builder(MemoryBackend::new()).namespace(&"x".repeat(length));
    assert_limit(with_namespace(1), with_namespace(0), ErrorKind::InvalidConfig);
    assert_limit(with_namespace(64), with_namespace(65), ErrorKind::InvalidConfig);
}

#[test]
fn a_url_has_at_most_64_kib() {
    let parse = |length| format!("file:/{}", "x".repeat(length - "file:/".len())).parse::<LockUrl>();
    assert_limit(parse(64 * 1024), parse(64 * 1024 + 1), ErrorKind::InvalidConfig);
}

#[test]
fn a_host_name_has_at_most_255_bytes() {
    let parse = |length| format!("redis://{}", "x".repeat(length)).parse::<LockUrl>();
    assert_limit(parse(255), parse(256), ErrorKind::InvalidConfig);
}

#[test]
fn a_stored_watermark_is_at_most_the_highest_token() {
    let parse = |value: u64| parse_watermark(&"a".parse().unwrap(), value.to_string().as_bytes());
    let highest = FencingToken::MAX.as_u64();
    assert_limit(parse(highest), parse(highest + 1), ErrorKind::Denied);
}

#[test]
fn a_file_has_at_most_1_mib_and_a_large_one_16_mib() {
    const MIB: u64 = 1024 * 1024;
    let file = tempfile::NamedTempFile::new().unwrap();
    let with_length = |length| {
        file.as_file().set_len(length).unwrap();
        file.path()
    };
    assert_eq!([MIB, MIB + 1].map(|length| read_text(with_length(length)).is_ok()), [true, false]);
    assert_eq!([16 * MIB, 16 * MIB + 1].map(|length| read_large_text(with_length(length)).is_ok()), [true, false]);
}
