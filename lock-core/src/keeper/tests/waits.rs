//! When a watch or a timer wakes its task.
use std::time::Duration;

use tokio::time::{Instant, sleep};

use super::{ms, name};
use crate::keeper::timer::Timer;
use crate::keeper::{Target, Watches};
use crate::{Clock, TestLocks};

#[tokio::test(start_paused = true)]
async fn a_watch_starts_after_its_delay_and_yields_its_hint_once() {
    let locks = TestLocks::new();
    let _guard = locks.hold_elsewhere("a").await;
    let mut watches = Watches::default();
    // The lock has a holder, so a watch that expects none returns immediately.
    watches.start(locks.client().context(), Target::Holder(name(), None), ms(1000), "hint");
    sleep(ms(999)).await;
    assert_eq!(watches.try_hint(), None);
    assert!(!watches.is_empty());
    sleep(ms(2)).await;
    assert_eq!(watches.try_hint(), Some("hint"));
    assert!(watches.is_empty());
}

#[tokio::test(start_paused = true)]
async fn a_timer_fires_early_only_if_its_moment_is_more_than_a_day_away() {
    let day = Duration::from_secs(24 * 60 * 60);
    let clock = Clock::tokio();
    for wait in [day, day * 1000] {
        let started = Instant::now();
        Timer::new(&clock).at(clock.now() + wait).await;
        assert_eq!(started.elapsed(), day);
    }
}
