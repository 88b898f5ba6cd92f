use std::fmt;
use std::ops::{Add, Sub};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, SystemTime};

use tokio::sync::Notify;

/// A deadline that is never reached.
pub(crate) const NEVER: BootTime = BootTime::from_boot(Duration::MAX);

/// How often a client that holds locks compares its `Clock` with tokio's clock, in order to wake sleeping tasks after a
/// suspend. 100 ms is shorter than any useful TTL, and the overhead is too small to measure.
const JUMP_CHECK_INTERVAL: Duration = Duration::from_millis(100);

/// How far a `Clock` may run ahead of tokio's clock between two checks. A larger difference counts as a jump.
const JUMP_THRESHOLD: Duration = Duration::from_millis(20);

/// The wall-clock time at which `Clock::tokio` starts: 2026-01-01T00:00:00Z. That instant is a whole number of days,
/// and of weeks, after the Unix epoch. It is fixed, so that a test does not depend on when it runs.
#[cfg(feature = "_clock-hooks")]
const TOKIO_EPOCH: Duration = Duration::from_secs(1_767_225_600);

/// An instant on the host's boot-time clock, which keeps running during suspend and is independent of the wall clock.
///
/// On Windows it is measured from the first use of a [`Clock`] in the process, not from boot. Values from different
/// processes are therefore not comparable there, even if serialized.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct BootTime(Duration);

/// Serializes as the number of nanoseconds since boot.
#[cfg(feature = "serde")]
impl serde::Serialize for BootTime {
    fn serialize<S: serde::Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        to.serialize_u64(u64::try_from(self.0.as_nanos()).unwrap_or(u64::MAX))
    }
}

#[cfg(feature = "serde")]
impl<'de> serde::Deserialize<'de> for BootTime {
    fn deserialize<D: serde::Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        <u64 as serde::Deserialize>::deserialize(from).map(|nanoseconds| Self(Duration::from_nanos(nanoseconds)))
    }
}

impl BootTime {
    /// Returns the instant that is `elapsed` after boot.
    pub const fn from_boot(elapsed: Duration) -> Self {
        Self(elapsed)
    }

    /// Returns the time from boot to this instant.
    pub const fn since_boot(self) -> Duration {
        self.0
    }

    /// Returns the time from `earlier` to this instant, or zero if `earlier` is later.
    pub const fn since(self, earlier: Self) -> Duration {
        self.0.saturating_sub(earlier.0)
    }
}

/// Saturates, so that an unlimited wait has a deadline that is never reached.
impl Add<Duration> for BootTime {
    type Output = Self;

    fn add(self, duration: Duration) -> Self {
        Self(self.0.saturating_add(duration))
    }
}

/// Saturates at the time of boot.
impl Sub<Duration> for BootTime {
    type Output = Self;

    fn sub(self, duration: Duration) -> Self {
        Self(self.0.saturating_sub(duration))
    }
}

/// The client's source of time.
///
/// Client-side lease deadlines use a clock that keeps running while the host is suspended, because the TTL at the
/// service keeps running too. [`std::time::Instant`] and tokio's timers may stop during suspend
/// (<https://github.com/rust-lang/rust/issues/87906>).
///
/// | platform | clock | counts suspend |
/// | --- | --- | --- |
/// | Linux, Android, OpenBSD | `CLOCK_BOOTTIME` | yes |
/// | macOS | `CLOCK_MONOTONIC_RAW` | yes |
/// | Windows | `QueryPerformanceCounter`, from its first use in the process | yes |
/// | others | `CLOCK_MONOTONIC` | not guaranteed: after a resume, a holder may notice its loss late |
///
/// Even these clocks may stop while a hypervisor pauses the virtual machine. In that case, only the fencing token
/// protects the resource.
///
/// Changes to the wall clock do not affect these deadlines, but they can affect expiry and fencing tokens at the
/// service: see [`wall`](Self::wall).
#[derive(Clone)]
pub struct Clock {
    source: Source,
    /// The time that tests have added to simulate a suspend.
    offset_nanos: Arc<AtomicU64>,
    /// Wakes every `sleep_until` after a jump.
    jump_detected: Arc<Notify>,
}

#[derive(Clone, Copy)]
enum Source {
    System,
    #[cfg(feature = "_clock-hooks")]
    Tokio(tokio::time::Instant),
}

#[cfg(feature = "_clock-hooks")]
thread_local! {
    /// How far ahead the simulated host's clocks are. It applies to each `Clock` that is created on this thread, and to
    /// each call of `Clock::wall` on this thread.
    static AHEAD: std::cell::Cell<Duration> = const { std::cell::Cell::new(Duration::ZERO) };
}

impl Clock {
    /// Returns the host's boot-time clock.
    pub fn system() -> Self {
        Self::from_source(Source::System)
    }

    /// Returns a clock that follows tokio's time, so that leases follow the paused time of a test.
    #[cfg(feature = "_clock-hooks")]
    pub fn tokio() -> Self {
        Self::from_source(Source::Tokio(tokio::time::Instant::now()))
    }

    fn from_source(source: Source) -> Self {
        #[cfg(feature = "_clock-hooks")]
        let ahead = AHEAD.get().as_nanos().try_into().unwrap_or(u64::MAX);
        #[cfg(not(feature = "_clock-hooks"))]
        let ahead = 0;
        Self { source, offset_nanos: Arc::new(AtomicU64::new(ahead)), jump_detected: Arc::default() }
    }

    /// Runs `work` as if on a host whose clocks are ahead by `ahead`. This affects each clock that `work` creates, and
    /// the [wall clock](Self::wall), on the current thread.
    #[cfg(feature = "_clock-hooks")]
    pub fn ahead_by<T>(ahead: Duration, work: impl FnOnce() -> T) -> T {
        struct RestoreOnDrop(Duration);

        impl Drop for RestoreOnDrop {
            fn drop(&mut self) {
                AHEAD.set(self.0);
            }
        }

        let _restore = RestoreOnDrop(AHEAD.replace(ahead));
        work()
    }

    /// Returns the current time.
    pub fn now(&self) -> BootTime {
        let since_boot = match self.source {
            Source::System => system_now(),
            #[cfg(feature = "_clock-hooks")]
            Source::Tokio(start) => start.elapsed(),
        };
        BootTime(since_boot) + Duration::from_nanos(self.offset_nanos.load(Ordering::Relaxed))
    }

    /// Advances this clock without advancing tokio's timers, to simulate a suspend of this duration.
    #[cfg(feature = "_clock-hooks")]
    pub fn jump(&self, by: Duration) {
        self.offset_nanos.fetch_add(by.as_nanos().try_into().unwrap_or(u64::MAX), Ordering::Relaxed);
    }

    /// Sleeps until `moment`. Time spent in suspend counts, provided that a task is polling
    /// [`notice_jumps`](Self::notice_jumps).
    ///
    /// # Cancel safety
    ///
    /// Dropping the future has no effect.
    pub async fn sleep_until(&self, moment: BootTime) {
        loop {
            let mut jump_detected = std::pin::pin!(self.jump_detected.notified());
            // Subscribe before reading the clock, so that a jump in between is not missed.
            jump_detected.as_mut().enable();
            let remaining = moment.since(self.now());
            if remaining.is_zero() {
                return;
            }
            tokio::select! {
                biased;
                () = tokio::time::sleep(remaining) => {}
                () = jump_detected => {}
            }
        }
    }

    /// Detects when the clock runs ahead of tokio's timers, and then wakes every [`sleep_until`](Self::sleep_until) on
    /// this clock and its clones. The future never completes. A client runs this detection while it holds locks, so a
    /// backend does not need to run it.
    ///
    /// # Cancel safety
    ///
    /// Dropping the future only stops the detection.
    pub async fn notice_jumps(&self) {
        loop {
            self.check_for_jump().await;
        }
    }

    /// Waits for one check interval, and returns whether the clock ran ahead of tokio's timers during it. If so, it
    /// also wakes every [`sleep_until`](Self::sleep_until).
    pub(crate) async fn check_for_jump(&self) -> bool {
        let timer_start = tokio::time::Instant::now();
        let clock_start = self.now();
        tokio::time::sleep(JUMP_CHECK_INTERVAL).await;
        let has_jumped = self.now().since(clock_start) > timer_start.elapsed() + JUMP_THRESHOLD;
        if has_jumped {
            self.jump_detected.notify_waiters();
        }
        has_jumped
    }

    /// Returns the host's wall-clock time.
    ///
    /// Client-side lease deadlines do not use the wall clock, but these do:
    ///
    /// - Holder start times ([`About::since`](crate::About::since)), which are informational.
    /// - Fencing tokens on Redis and Redlock. Redis derives them from the server's wall clock. Redlock derives them
    ///   from this host's wall clock, and corrects that with the servers' time if the servers reject a token.
    /// - The periods of [`Lock::every`](crate::Lock::every).
    /// - Expiry on Redis and Redlock, which follows each server's wall clock. A forward jump expires locks early.
    #[expect(clippy::disallowed_methods, reason = "this type is the source of time")]
    pub fn wall() -> SystemTime {
        let now = SystemTime::now();
        #[cfg(feature = "_clock-hooks")]
        let now = now + AHEAD.get();
        now
    }

    /// Returns the wall-clock time since the Unix epoch. Unlike [`wall`](Self::wall), it follows a test's paused time,
    /// and includes any jumps that the test simulates.
    #[doc(hidden)]
    #[expect(clippy::disallowed_methods, reason = "this type is the source of time")]
    pub fn unix_time(&self) -> Duration {
        let time = match self.source {
            Source::System => SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default(),
            #[cfg(feature = "_clock-hooks")]
            Source::Tokio(start) => TOKIO_EPOCH + start.elapsed(),
        };
        time + Duration::from_nanos(self.offset_nanos.load(Ordering::Relaxed))
    }
}

impl fmt::Debug for Clock {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let source = match self.source {
            Source::System => "system",
            #[cfg(feature = "_clock-hooks")]
            Source::Tokio(_) => "tokio",
        };
        f.debug_tuple("Clock").field(&source).finish()
    }
}

#[cfg(unix)]
fn system_now() -> Duration {
    #[cfg(any(target_os = "linux", target_os = "android", target_os = "openbsd"))]
    let id = nix::libc::CLOCK_BOOTTIME;
    // Apple's `CLOCK_MONOTONIC` counts suspend too, but it is derived from the wall clock, so the raw clock is used
    // instead.
    #[cfg(target_vendor = "apple")]
    let id = nix::libc::CLOCK_MONOTONIC_RAW;
    #[cfg(not(any(target_os = "linux", target_os = "android", target_os = "openbsd", target_vendor = "apple")))]
    let id = nix::libc::CLOCK_MONOTONIC;
    nix::time::ClockId::from_raw(id).now().expect("the kernel has this clock").into()
}

#[cfg(not(unix))]
#[expect(clippy::disallowed_methods, reason = "on Windows, `Instant` counts suspend")]
fn system_now() -> Duration {
    static START: std::sync::LazyLock<std::time::Instant> = std::sync::LazyLock::new(std::time::Instant::now);
    START.elapsed()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn tokio_time_is_followed() {
        let clock = Clock::tokio();
        let start = clock.now();
        clock.sleep_until(start + Duration::from_secs(5)).await;
        assert_eq!(clock.now().since(start), Duration::from_secs(5));
    }

    #[tokio::test(start_paused = true)]
    async fn a_jump_wakes_a_sleeper_at_the_next_check() {
        let clock = Clock::tokio();
        let started = tokio::time::Instant::now();
        let moment = clock.now() + Duration::from_secs(3600);
        let jump_once = async {
            clock.jump(Duration::from_secs(3600));
            std::future::pending().await
        };
        tokio::select! {
            biased;
            () = clock.sleep_until(moment) => {}
            () = clock.notice_jumps() => unreachable!("it never completes"),
            () = jump_once => unreachable!("it never completes"),
        }
        assert!(started.elapsed() <= JUMP_CHECK_INTERVAL, "{:?}", started.elapsed());
    }

    #[tokio::test(start_paused = true)]
    async fn only_a_lead_above_the_threshold_is_a_jump() {
        let clock = Clock::tokio();
        let above = JUMP_THRESHOLD + Duration::from_nanos(1);
        for (lead, expected) in [(Duration::ZERO, false), (JUMP_THRESHOLD, false), (above, true)] {
            let (has_jumped, ()) = tokio::join!(clock.check_for_jump(), async { clock.jump(lead) });
            assert_eq!(has_jumped, expected, "{lead:?}");
        }
    }

    #[test]
    fn the_system_clock_advances() {
        let clock = Clock::system();
        let start = clock.now();
        assert!((0..1_000_000).any(|_| clock.now() > start));
    }

    #[test]
    fn another_machine_has_another_time() {
        let here = Clock::system();
        let hour = Duration::from_secs(3600);
        let (there, wall) = Clock::ahead_by(hour, || (Clock::system(), Clock::wall()));
        assert!(there.now().since(here.now()) > hour / 2);
        assert!(wall > Clock::wall() + hour / 2);
        assert!(Clock::system().now().since(here.now()) < hour / 2);
    }

    #[test]
    fn arithmetic_saturates() {
        let never = BootTime::from_boot(Duration::MAX);
        assert_eq!(Clock::system().now() + Duration::MAX, never);
        assert_eq!(BootTime::from_boot(Duration::ZERO) - Duration::MAX, BootTime::from_boot(Duration::ZERO));
        assert_eq!(BootTime::from_boot(Duration::ZERO).since(never), Duration::ZERO);
    }
}
