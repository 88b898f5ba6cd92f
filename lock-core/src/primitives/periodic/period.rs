//! Which period a time belongs to. All times are measured from the Unix epoch.
use std::time::{Duration, SystemTime};

use humantime::{format_duration, format_rfc3339_seconds};

use crate::{Error, ErrorKind, LockName, Result};

/// The maximum time by which a run may start early and still count for the coming period.
///
/// Schedulers fire on whole minutes. A job that is scheduled for the last minute of a period therefore has 45 s to
/// start before it would count for the next period.
const TOLERANCE: Duration = Duration::from_secs(15);

/// How far in the future a recorded period may start before that counts as a wrong clock.
const MAX_AHEAD: Duration = Duration::from_secs(5 * 60);

/// A watermark that records no period. A client writes it to check that it will be able to record a period later.
pub(super) const NO_PERIOD: u64 = 1;

const DAY: u64 = 24 * 60 * 60;

/// The last second that RFC 3339 can express.
const YEAR_9999: u64 = 253_402_300_799;

#[derive(Clone, Copy, Debug)]
pub(super) struct Period {
    /// The start of the period, in seconds. The watermark stores this value to record the period.
    pub(super) start: u64,
    /// The time from which runs count for the next period: the end of this period, minus the tolerance.
    pub(super) end: Duration,
    length: Duration,
}

impl Period {
    /// Returns the period of this `length` for which a run at `now` counts.
    pub(super) fn at(now: Duration, length: Duration) -> Result<Self> {
        Self::with_tolerance(now, length, TOLERANCE.min(length / 4))
    }

    /// Returns the period of this `length` that contains `now`.
    pub(super) fn containing(now: Duration, length: Duration) -> Result<Self> {
        Self::with_tolerance(now, length, Duration::ZERO)
    }

    fn with_tolerance(now: Duration, length: Duration, tolerance: Duration) -> Result<Self> {
        check_length(length)?;
        let time = (now + tolerance).as_secs();
        let start = time - time % length.as_secs();
        if start <= NO_PERIOD {
            let message = "this host's clock shows the first period of 1970; set the clock";
            return Err(Error::new(ErrorKind::InvalidConfig, message));
        }
        Ok(Self { start, end: Duration::from_secs(start) + length - tolerance, length })
    }

    /// Returns whether it is too late to start this period's run. Unlike `end`, this ignores the tolerance, so that a
    /// run that selected the period just before `end` still has time to start.
    pub(super) fn has_ended(self, now: Duration) -> bool {
        now >= Duration::from_secs(self.start) + self.length
    }

    /// Returns whether `watermark`, which was read just before `now`, shows that this period has run.
    pub(super) fn is_recorded(self, name: &LockName, watermark: u64, now: Duration) -> Result<bool> {
        if Duration::from_secs(watermark) <= now + MAX_AHEAD {
            return Ok(watermark >= self.start);
        }
        let last = format_rfc3339_seconds(start_time(name, watermark)?);
        let now = format_rfc3339_seconds(SystemTime::UNIX_EPOCH + now);
        let message = format!(
            "the last period of {name:?} starts in the future, at {last}, and this host's time is {now}; correct the \
             wrong clock, and if it was that of the last run, delete the record with `lockctl reset`"
        );
        Err(Error::new(ErrorKind::InvalidConfig, message))
    }

    /// Returns a warning if the recorded `watermark` is not the start of a period of this length. A job with another
    /// period length has then written the record, and caused this run to be skipped.
    ///
    /// Another job goes unnoticed if its last period starts at the same time, such as an hourly one at 00:00.
    pub(super) fn mismatch(self, name: &LockName, watermark: u64) -> Option<String> {
        if watermark.is_multiple_of(self.length.as_secs()) {
            return None;
        }
        let format_time = |seconds| format_rfc3339_seconds(SystemTime::UNIX_EPOCH + Duration::from_secs(seconds));
        let last = format_time(watermark);
        let next = format_time(watermark.next_multiple_of(self.length.as_secs()).min(YEAR_9999));
        Some(format!(
            "the job was skipped, although the last period of {name:?}, from {last}, is not a period of {}; if jobs \
             share this lock, name each with --job or Lock::job; if the period was changed, the job runs again from \
             {next}",
            format_duration(self.length)
        ))
    }
}

/// Returns the start of the period that `watermark` records.
pub(super) fn start_time(name: &LockName, watermark: u64) -> Result<SystemTime> {
    if watermark > YEAR_9999 {
        let message = format!("the watermark {watermark} of {name:?} is not a time; delete it with `lockctl reset`");
        return Err(Error::new(ErrorKind::Denied, message));
    }
    Ok(SystemTime::UNIX_EPOCH + Duration::from_secs(watermark))
}

fn check_length(length: Duration) -> Result<()> {
    let seconds = length.as_secs();
    let expected = if !(1..=366 * DAY).contains(&seconds) || length.subsec_nanos() != 0 {
        "whole seconds, from 1 s to 366 days"
    } else if seconds > 28 * DAY && !seconds.is_multiple_of(DAY) {
        // `1month` and `1year` are parsed as the average length of a month or year, so such periods would drift against
        // the calendar.
        "whole days, because periods do not follow the calendar; for a job that starts monthly or yearly, use 1 day"
    } else {
        return Ok(());
    };
    let message = format!("invalid period {}: expected {expected}", format_duration(length));
    Err(Error::new(ErrorKind::InvalidConfig, message))
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIDNIGHT: u64 = 20_000 * DAY;

    #[test]
    fn a_period_is_entered_early_by_the_tolerance() {
        for (length, tolerance) in [(1, 250), (20, 5000), (60, 15_000), (DAY, 15_000)] {
            let period = |now| Period::at(now, Duration::from_secs(length)).unwrap();
            let first = Duration::from_secs(MIDNIGHT) - Duration::from_millis(tolerance);
            assert_eq!(period(first).start, MIDNIGHT);
            let previous = period(first - Duration::from_nanos(1));
            assert_eq!((previous.start, previous.end), (MIDNIGHT - length, first));
        }
    }

    #[test]
    fn lengths_that_cannot_be_meant_are_refused() {
        let now = Duration::from_secs(MIDNIGHT);
        for text in ["0", "500ms", "1.5", "1month", "1year", "367d"] {
            let error = Period::at(now, crate::base::parse_duration(text).unwrap()).unwrap_err();
            assert!(error.to_string().starts_with("invalid period"), "{text}: {error}");
        }
        assert!(Period::at(now, Duration::MAX).is_err());
        for seconds in [1, 36 * 3600, 28 * DAY - 1, 30 * DAY, 366 * 86_400] {
            Period::at(now, Duration::from_secs(seconds)).unwrap();
        }
    }

    #[test]
    fn a_clock_that_was_never_set_is_an_error_and_not_a_skip() {
        assert!(Period::at(Duration::from_secs(90), Duration::from_secs(3600)).is_err());
    }

    #[test]
    fn a_watermark_may_be_five_minutes_ahead() {
        let (name, now) = (LockName::new("a").unwrap(), Duration::from_secs(MIDNIGHT));
        let period = Period::at(now, Duration::from_secs(60)).unwrap();
        let is_recorded = |watermark| period.is_recorded(&name, watermark, now).map_err(|error| error.kind());
        assert_eq!([0, MIDNIGHT - 1].map(is_recorded), [Ok(false); 2]);
        assert_eq!([MIDNIGHT, MIDNIGHT + 300].map(is_recorded), [Ok(true); 2]);
        assert_eq!([MIDNIGHT + 301, YEAR_9999].map(is_recorded), [Err(ErrorKind::InvalidConfig); 2]);
        assert_eq!(is_recorded(YEAR_9999 + 1), Err(ErrorKind::Denied));
        let message = period.is_recorded(&name, MIDNIGHT + 301, now).unwrap_err().to_string();
        assert!(message.contains("at 2024-10-04T00:05:01Z, and this host's time is 2024-10-04T00:00:00Z"), "{message}");
    }
}
