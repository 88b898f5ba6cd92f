use super::harness::{Harness, TTL, UNLIMITED, at, granted, ms, outage};
use crate::lease::HoldOptions;
use crate::lifecycle::Event::{self, AcquireResponse, Hint, OldClaimDone, Overdue, Wakeup};
use crate::lifecycle::{AcquireOptions, Admission, Class};
use crate::{Attempt, Contention, Error, ErrorKind, FencingToken, Notice, Order, Place};

fn contended(token: u64, place: Option<&str>) -> Event {
    let mut contention = Contention::new();
    contention.token = FencingToken::new(token).ok();
    contention.place = place.map(Place::new);
    AcquireResponse(Ok(Attempt::Contended(contention)))
}

fn failed() -> Event {
    AcquireResponse(Err(outage()))
}

fn until(deadline: u64) -> AcquireOptions {
    AcquireOptions { deadline: at(deadline), ..UNLIMITED }
}

fn single() -> Harness {
    let mut single = Harness::waiter(UNLIMITED);
    single.lifecycle.remote.claim.may_queue = false;
    single
}

#[test]
fn a_grant_counts_only_before_the_end_of_its_lease() {
    Harness::waiter(UNLIMITED).wake().does("SendAcquire").send(29_937, granted(TTL)).does("valid until 29938");
    Harness::waiter(UNLIMITED).wake().send(29_938, granted(TTL)).does("LogRetry, ReplaceClaim, Watch");
    single().wake().send(29_938, granted(TTL)).does("Failed, LeaveQueue, SendRelease");
}

#[test]
fn only_a_waiter_retries_and_only_in_an_outage() {
    single().wake().send(1, contended(1, None)).does("Contended, LeaveQueue").has_ended();
    single().wake().send(1, failed()).does("Failed, LeaveQueue, SendRelease");
    let denied = AcquireResponse(Err(Error::new(ErrorKind::Denied, "denied").without_effect()));
    Harness::waiter(UNLIMITED).wake().send(1, denied).does("ReportOutage, Failed, LeaveQueue").has_ended();
}

#[test]
fn a_single_attempt_is_retried_only_if_the_requested_delay_ends_in_time() {
    for (delay, actions) in [(399, "LogRetry, StopWatch"), (400, "Failed, LeaveQueue, SendRelease")] {
        let mut single = Harness::waiter(AcquireOptions { retries_until: Some(at(1000)), ..UNLIMITED });
        single.lifecycle.remote.claim.may_queue = false;
        single.wake().send(600, AcquireResponse(Err(outage().with_retry_after(ms(delay))))).does(actions);
    }
}

#[test]
fn a_waiter_that_was_accepted_retries_rejections_for_30_seconds() {
    let denied = || AcquireResponse(Err(Error::new(ErrorKind::Denied, "denied").without_effect()));
    for (now, actions) in
        [(31_499, "ReportOutage, LogRetry, Watch"), (31_500, "ReportOutage, Failed, StopWatch, LeaveQueue")]
    {
        let mut waiter = Harness::waiter(UNLIMITED);
        waiter.wake().send(0, contended(1, None)).wake().send(1500, denied());
        waiter.wake().send(now, denied()).does(actions);
    }
}

#[test]
fn a_request_outlasts_its_caller_and_is_then_released() {
    for (response, actions) in [(granted(TTL), ""), (failed(), "ReportOutage, ")] {
        let mut waiter = Harness::waiter(UNLIMITED);
        waiter.wake().is_caller_gone = true;
        waiter.send(500, Overdue).does("ReportOutage, BeginCleanup");
        waiter.send(600, response).does(&format!("{actions}LeaveQueue, SendRelease"));
    }
}

#[test]
fn a_refused_claim_is_released_only_if_it_has_a_place() {
    for (order, place, is_stored) in
        [(Order::None, None, false), (Order::None, Some("1"), true), (Order::Fifo, None, true)]
    {
        let mut waiter = Harness::waiter(UNLIMITED);
        waiter.settings.capabilities.order = order;
        waiter.wake().send(0, contended(1, place)).wake();
        assert_eq!(waiter.class.get(), Some(if is_stored { Class::Blocking } else { Class::Waiting }));
        assert_eq!(waiter.send(1500, contended(1, place)).lifecycle.remote.needs_release(), is_stored);
    }
}

#[test]
fn a_waiter_keeps_its_watch_until_it_returns_or_the_place_changes() {
    let mut waiter = Harness::waiter(UNLIMITED);
    waiter.wake().send(0, contended(1, None)).does("ReportNoOutage, Watch").waits_until(1500);
    waiter.send(1499, Wakeup).does("");
    waiter.wake().does("SendAcquire").send(1500, contended(2, None)).does("ReportNoOutage");
    waiter.wake().send(3000, contended(2, Some("1"))).does("ReportNoOutage, Watch");
    waiter.wake().send(4500, failed()).wake().send(6000, contended(2, Some("1"))).does("ReportNoOutage, Watch");
    waiter.wake().send(7500, granted(TTL)).does("StopWatch, valid until 37438");
}

#[test]
fn a_hint_is_delayed_only_after_a_wrong_one_or_an_error() {
    let mut waiter = Harness::waiter(UNLIMITED);
    waiter.wake().send(0, contended(1, None));
    waiter.send(100, Hint).does("SendAcquire").send(100, contended(2, None)).does("ReportNoOutage, Watch");
    waiter.send(101, Hint).does("SendAcquire").send(101, contended(2, None));
    waiter.send(102, Hint).does("").waits_until(151).wake().send(151, failed());
    waiter.send(152, Hint).does("").waits_until(201);
}

#[test]
fn polls_slow_down_until_the_holder_changes() {
    let mut waiter = Harness::new(Notice::Poll, UNLIMITED, HoldOptions::default());
    waiter.settings.random = || 0.0;
    for (now, token, next) in [(0, 1, 5), (5, 1, 15), (15, 1, 35), (35, 2, 40)] {
        waiter.wake().send(now, contended(token, None)).waits_until(next);
    }
}

#[test]
fn a_place_is_renewed_after_a_third_of_its_ttl_despite_a_requested_delay() {
    for (place, retry_at) in [(None, 20_300), (Some("1"), 600)] {
        let mut waiter = Harness::waiter(UNLIMITED);
        waiter.lifecycle.remote.claim.ttl = ms(900);
        waiter.wake().send(0, contended(1, place)).waits_until(300).wake();
        waiter.send(300, AcquireResponse(Err(outage().with_retry_after(ms(20_000)))));
        waiter.does("ReportOutage, LogRetry, StopWatch").waits_until(retry_at);
    }
}

#[test]
fn a_wait_ends_in_an_outage_only_without_a_recent_response() {
    for (event, reply) in [(Wakeup, "TimedOut"), (Overdue, "TimedOut in an outage")] {
        let mut waiter = Harness::waiter(until(3000));
        waiter.wake().send(0, contended(1, None)).wake().send(2000, event);
        waiter.waits_until(3000).wake().does(&format!("{reply}, BeginCleanup"));
    }
    Harness::waiter(until(100)).wake().wake().does("TimedOut in an outage, BeginCleanup");

    let mut waiter = Harness::waiter(until(1000));
    waiter.wake().send(0, failed()).is_at_front = false;
    waiter.wake().wake().does("TimedOut in an outage, StopWatch, LeaveQueue, SendRelease");
}

#[test]
fn a_waiter_behind_another_logs_each_minute_and_then_has_priority() {
    let mut waiter = Harness::waiter(UNLIMITED);
    waiter.is_at_front = false;
    waiter.wake().does("").waits_until(60_000).wake().does("LogWaiting").waits_until(120_000);
    waiter.is_at_front = true;
    assert_eq!(waiter.wake().does("SendAcquire").class.get(), Some(Class::Blocking));
}

#[test]
fn a_replaced_claim_is_released_before_the_next_attempt() {
    let mut waiter = Harness::waiter(UNLIMITED);
    waiter.settings.has_partial_grants = true;
    waiter.wake().send(0, AcquireResponse(Err(outage().without_effect()))).wake().does("SendAcquire");
    waiter.send(400, failed()).does("ReportOutage, LogRetry, ReplaceClaim, Watch").wake().does("");
    waiter.send(2000, OldClaimDone).does("SendAcquire");
}

#[test]
fn a_first_attempt_that_must_finish_waits_for_admission_for_the_op_timeout() {
    let timeout = "TimedOut in an outage";
    for (wait, ends_at, reply) in [(10, 5000, "Failed"), (5000, 5000, timeout), (9000, 9000, timeout)] {
        let mut waiter = Harness::waiter(AcquireOptions { finishes_first_attempt: true, ..until(wait) });
        waiter.admission = Admission::Delayed;
        waiter.wake().send(4000, Wakeup).waits_until(ends_at);
        waiter.wake().does(&format!("{reply}, ShedAcquire, LeaveQueue")).has_ended();
    }
}

#[test]
fn a_shed_call_fails_immediately_only_if_it_cannot_wait() {
    for (mut caller, actions) in [(single(), "Failed, LeaveQueue"), (Harness::waiter(until(100)), "ReportOutage")] {
        caller.admission = Admission::Shed;
        caller.wake().does(actions);
    }
}

#[test]
fn a_delayed_poll_becomes_overdue_like_a_request() {
    let mut waiter = Harness::waiter(UNLIMITED);
    waiter.wake().send(0, contended(1, None)).admission = Admission::Delayed;
    waiter.wake().does("").waits_until(2000).wake().does("ReportOutage").is_closing = true;
    waiter.send(2001, Wakeup).does("Closed, StopWatch, LeaveQueue").has_ended();
}
