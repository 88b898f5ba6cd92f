//! Every backend accepts the same names, and any TTL within its bounds. All backends reject other values with the same
//! errors.
use std::time::Duration;

use lock_core::ErrorKind;

use crate::Trial;
use crate::suite::case::cases;
use crate::suite::failure::ensure;
use crate::trial::client_checks::{GuardChecks, LockChecks, ResultChecks};

cases! { "client_limits":
    names_that_mean_something_elsewhere_are_just_names needs OwnService,
    a_ttl_out_of_bounds_is_refused,
    an_odd_ttl_is_rounded_and_not_refused,
}

/// Field case A41: a lock can have a name with a special meaning in a path, a pattern, a query or the service.
///
/// These names have no random prefix, so other runs of the suite may use them too. The case therefore holds each lock
/// only briefly.
async fn names_that_mean_something_elsewhere_are_just_names(t: &Trial) {
    let client = t.client();
    let paths = [".", "..", "/", "//", "/a", "a/", "a//b", "a/../b", "file:///var/x", "zookeeper"];
    let symbols = [
        " ", "*", "?", "%", "%2F", "{}", "{a}", ":", "-", "\\", "\"", "🔒", "\u{e9}", "e\u{301}", "\u{5d0}", "\u{ffff}",
    ];
    for name in paths.into_iter().chain(symbols) {
        let lock = client.lock(name).ttl(t.steady_ttl()).wait(t.wait_limit());
        let guard = lock.acquires().await;
        ensure!(guard.name().as_str() == name, "the lock {name:?} became {:?}", guard.name());
        t.retry_while_unavailable(|| guard.release()).await;
    }
}

/// Field case A11: an invalid TTL is rejected. It must not create a lock that never expires, or expires immediately.
async fn a_ttl_out_of_bounds_is_refused(t: &Trial) {
    let min = t.capabilities().ttl_min;
    let max = t.capabilities().ttl_max;
    let below = min - Duration::from_nanos(1);
    let above = max.saturating_add(Duration::from_nanos(1));
    let guard = t.lock().acquires().await;
    let lock = t.lock();
    let tiny = [Duration::ZERO, Duration::from_nanos(1), Duration::from_micros(999), Duration::from_millis(1)];
    // These TTLs overflow the numeric types of services, such as etcd's count of seconds, or a count of milliseconds in
    // JavaScript or Java.
    let huge = [9_000_000_001_000, 9_000_000_000_000_000, i64::MAX as u64, u64::MAX].map(Duration::from_millis);
    let extremes = tiny.into_iter().chain(huge).chain([below, above, Duration::MAX]);
    for ttl in extremes.filter(|ttl| *ttl < min || *ttl > max) {
        guard.extend(ttl).await.fails_with(ErrorKind::InvalidConfig);
        lock.clone().ttl(ttl).try_acquire().await.fails_with(ErrorKind::InvalidConfig);
        let error = lock.clone().ttl(ttl).acquire().await.fails_with(ErrorKind::InvalidConfig).to_string();
        let names_the_bounds = error.contains(&format!("{min:?}")) && error.contains(&format!("{max:?}"));
        ensure!(names_the_bounds, "the error does not name the bounds {min:?} and {max:?}: {error}");
    }
    ensure!(guard.is_held(), "rejected extensions made the holder lose the lock: {guard:?}");
    guard.releases().await;
    lock.ttl(max).acquires_and_releases().await;
}

/// Field case A11: a service that counts milliseconds or seconds must accept every duration within the bounds.
async fn an_odd_ttl_is_rounded_and_not_refused(t: &Trial) {
    let odd = t.ttl() + Duration::from_nanos(1_234_567);
    let guard = t.connected_lock(odd).await.auto_extend(false).acquires().await;
    let left = guard.remaining();
    let granted = guard.ttl();
    ensure!(!granted.is_zero() && left <= granted, "a TTL of {odd:?} was granted as {granted:?} with {left:?} left");
    t.wait_for(guard.lost(), "the lease to expire").await;
    t.lock().acquires_and_releases().await;
}
