//! The types and functions that lock-core provides to a backend.
use std::io;
use std::time::{Duration, SystemTime};

use lock_core::internal::{parse_watermark, scrub, wait_for_permit};
use lock_core::{
    About, Capabilities, Claim, Error, ErrorKind, Extension, Holder, LockName, Mode, Op, Release, Scope, Timeouts,
};
use tokio::sync::Semaphore;
use tokio::time::Instant;

use crate::scripted::{Scripted, TTL};

const MILLISECOND: Duration = Duration::from_millis(1);
const SECOND: Duration = Duration::from_secs(1);

fn name() -> LockName {
    LockName::new("a").unwrap()
}

fn about(since: SystemTime) -> About {
    let mut about = About::this_process();
    about.since = since;
    about
}

#[test]
fn a_name_is_accepted_in_place_of_its_text() {
    assert_eq!(AsRef::<str>::as_ref(&name()), "a");
}

/// A backend may grant a trial lock during a lock delay.
#[test]
fn the_name_of_a_trial_lock_does_not_make_a_claim_a_trial() {
    let trial = Claim::on_trial();
    assert!(trial.is_trial());
    assert!(!Claim::new(trial.name, TTL).is_trial());
}

#[tokio::test(start_paused = true)]
async fn a_trial_passes_only_if_its_grant_can_be_prolonged_and_released() {
    for (extension, release, expected) in [
        (Extension::extended(TTL), Release::Released, Ok(())),
        (Extension::extended(TTL), Release::NotHeld, Err(ErrorKind::Unavailable)),
        (Extension::Lost, Release::Released, Err(ErrorKind::Unavailable)),
    ] {
        let (service, _) = Scripted::default().client();
        service.will_extend(Ok(extension));
        service.will_release(Ok(release));
        let trial = Claim::on_trial();
        assert_eq!(trial.try_out(&service).await.map_err(|error| error.kind()), expected);
        assert_eq!(service.claims(Op::Extend)[0].ttl, trial.ttl * 2);
    }
}

#[test]
fn a_waiter_is_shown_with_the_time_of_its_first_request() {
    let mut claim = Claim::new(name(), TTL);
    let first = claim.about.clone();
    claim.about.since += SECOND;
    assert_eq!(claim.about_waiter(), first);
}

#[test]
fn a_stored_start_time_is_outdated_by_one_that_is_a_second_later() {
    let stored = About::this_process();
    let latest = [stored.since - SECOND, stored.since + MILLISECOND * 999, stored.since + SECOND];
    assert_eq!(latest.map(|since| stored.is_outdated_by(&about(since))), [false, false, true]);
}

#[test]
fn a_start_time_after_the_year_9999_is_unknown() {
    let last = humantime::parse_rfc3339("9999-12-31T23:59:59Z").unwrap();
    let shown = |since| Holder::new(name(), "owner").with_about(&about(since)).since;
    assert_eq!([last, last + SECOND, last + SECOND * 2].map(shown), [Some(last), None, None]);
}

#[test]
fn the_json_of_a_holder_names_its_mode() {
    for (mode, word) in [(Mode::Exclusive, "exclusive"), (Mode::Shared, "shared")] {
        let json = serde_json::to_value(Holder::new(name(), "owner").with_mode(mode)).unwrap();
        assert_eq!(json["mode"], word);
    }
}

#[test]
fn a_grant_may_outlive_its_ttl_by_both_kinds_of_slack() {
    let mut capabilities = Capabilities::new(Scope::Process, "nothing");
    capabilities.expiry_slack = SECOND * 2;
    capabilities.expiry_slack_percent = 50;
    assert_eq!(capabilities.longest_life(SECOND * 30), SECOND * 47);
}

#[test]
fn a_stored_watermark_is_only_digits_and_below_two_to_the_53() {
    let parse = |stored: &str| parse_watermark(&name(), stored.as_bytes()).map_err(|error| error.kind());
    assert_eq!(["0", "9007199254740991"].map(parse), [Ok(0), Ok((1 << 53) - 1)]);
    assert_eq!(["", "+1", "1 ", "9007199254740992"].map(parse), [Err(ErrorKind::Denied); 4]);
}

#[test]
fn scrubbing_does_not_change_whether_an_error_is_short_lived() {
    let busy = Error::new(ErrorKind::Unavailable, "sent hunter2");
    let refused = busy.clone().with_source(io::Error::from(io::ErrorKind::ConnectionRefused));
    assert_eq!([busy, refused].map(|error| scrub(error, "hunter2").is_short_lived()), [true, false]);
}

#[test]
fn a_request_times_out_a_tenth_before_its_call_but_at_most_500_ms() {
    for (op_timeout, expected) in [(SECOND, MILLISECOND * 900), (SECOND * 60, MILLISECOND * 59_500)] {
        let mut timeouts = Timeouts::default();
        timeouts.op_timeout = op_timeout;
        assert_eq!(timeouts.request_timeout(), expected);
    }
}

#[tokio::test(start_paused = true)]
async fn the_wait_for_a_permit_ends_a_fifth_of_the_timeout_before_its_call() {
    let permits = Semaphore::new(0);
    for (needs_connection, expected) in [(false, SECOND * 4), (true, SECOND * 14)] {
        let started = Instant::now();
        let error = wait_for_permit(&permits, Timeouts::default(), needs_connection).await.unwrap_err();
        assert_eq!(started.elapsed(), expected);
        assert!(error.kind() == ErrorKind::Unavailable && error.had_no_effect(), "{error:?}");
    }
}
