//! Tests each invariant on small, handwritten histories.
use lock_core::{BootTime, FencingToken};

use super::*;
use crate::history::{Became, ProcessEvent, What};

fn at(millis: u64) -> BootTime {
    BootTime::from_boot(Duration::from_millis(millis))
}

/// An acquisition with a request at the time `requested`, followed by the events `then`.
fn op(number: u64, requested: u64, then: &[(u64, What)]) -> Vec<Event> {
    let name = LockName::new("a").unwrap();
    let request = Event::new(at(requested), number, name.clone(), What::Asks);
    let then = then.iter().map(|(millis, what)| Event::new(at(*millis), number, name.clone(), *what));
    std::iter::once(request).chain(then).collect()
}

fn granted(token: u64, until: u64) -> What {
    What::Granted { token: FencingToken::new(token).unwrap(), until: at(until) }
}

/// A probe that sees `token`, between the times `sent` and `received`.
fn probe(sent: u64, received: u64, token: u64) -> Probe {
    let name = LockName::new("a").unwrap();
    Probe::new(at(sent), at(received), name, vec![Some(FencingToken::new(token).unwrap())])
}

fn violated(ops: &[Vec<Event>]) -> Vec<Oracle> {
    violated_with(ops, None)
}

fn violated_with(ops: &[Vec<Event>], seen: impl IntoIterator<Item = Probe>) -> Vec<Oracle> {
    let lines = ops.concat().into_iter().map(Line::from).chain(seen.into_iter().map(Line::from));
    History::new(lines).violations().into_iter().map(|violation| violation.oracle).collect()
}

#[test]
fn a_valid_history_has_no_violations() {
    let released = op(1, 0, &[(10, granted(1, 1000)), (20, What::Releases)]);
    let refused = op(2, 5, &[(15, What::Refused)]);
    let expired = op(3, 15, &[(21, granted(2, 100))]);
    let extended = op(4, 30, &[(100, granted(3, 200)), (150, What::Extended { until: at(300) }), (250, What::Lost)]);
    let last = op(5, 30, &[(250, granted(4, 400))]);
    assert_eq!(violated(&[released, refused, expired, extended, last]), []);
}

#[test]
fn claims_that_overlap_are_found() {
    let first = op(1, 0, &[(10, granted(1, 100))]);
    let second = op(2, 5, &[(60, granted(2, 1000)), (90, What::Releases)]);
    let history = History::new([first, second].concat());
    let overlap = &history.violations()[1];
    assert_eq!((overlap.oracle, overlap.duration), (Oracle::ClaimOverlap, Duration::from_millis(30)));
    assert_eq!(overlap.evidence.len(), 5);
    assert!(overlap.to_string().contains("is granted token 2"), "{overlap}");
}

#[test]
fn a_claim_overlaps_with_the_longest_before_it_and_not_only_with_the_last() {
    let long = op(1, 0, &[(10, granted(1, 1000))]);
    let short = op(2, 0, &[(20, granted(2, 30))]);
    let third = op(3, 0, &[(50, granted(3, 60))]);
    let overlaps = violated(&[long, short, third]).into_iter().filter(|oracle| *oracle == Oracle::ClaimOverlap).count();
    assert_eq!(overlaps, 2);
}

#[test]
fn a_premature_grant_is_found_even_if_it_ends_immediately() {
    let first = op(1, 0, &[(10, granted(1, 100))]);
    let second = op(2, 5, &[(60, granted(2, 60))]);
    assert_eq!(violated(&[first, second]), [Oracle::PrematureGrant]);
}

#[test]
fn an_extension_moves_the_end() {
    let first = op(1, 0, &[(10, granted(1, 50)), (30, What::Extended { until: at(100) })]);
    let second = op(2, 5, &[(60, granted(2, 60))]);
    assert_eq!(violated(&[first, second]), [Oracle::PrematureGrant]);
}

#[test]
fn a_grant_that_had_expired_when_it_was_received_is_not_premature() {
    let second = || op(2, 1, &[(10, granted(2, 1000))]);
    assert_eq!(violated(&[op(1, 0, &[(12, granted(1, 9))]), second()]), []);
    assert_eq!(violated(&[op(1, 0, &[(12, granted(1, 12))]), second()]), [Oracle::PrematureGrant]);
}

#[test]
fn a_dead_process_holds_no_lock() {
    let killed = |events: &[(u64, Became)]| {
        let ops = [op(1, 0, &[(10, granted(1, 100))]), op(1 << 32, 5, &[(60, granted(2, 90))])].concat();
        let became = events.iter().map(|(millis, became)| ProcessEvent::new(at(*millis), 0, *became).into());
        let history = History::new(ops.into_iter().map(Line::from).chain(became));
        history.violations().into_iter().map(|violation| violation.oracle).collect::<Vec<_>>()
    };
    assert_eq!(killed(&[(50, Became::Stopped), (70, Became::Dead)]), []);
    assert_eq!(killed(&[(60, Became::Dead)]), []);
    // A process that resumes has considered itself the holder throughout the pause.
    let both = [Oracle::PrematureGrant, Oracle::ClaimOverlap];
    assert_eq!(killed(&[(50, Became::Stopped), (70, Became::Running)]), both);
    assert_eq!(killed(&[(50, Became::Stopped), (61, Became::Running), (80, Became::Dead)]), both);
}

#[test]
fn a_grant_that_only_a_probe_observes_can_be_premature() {
    let held = [op(1, 0, &[(10, granted(1, 1000)), (100, What::Releases)])];
    // The first probe sees the holder's own token. The other two see the next token, but touch the start or the end of
    // the hold, so they do not lie strictly within it.
    let valid = [probe(20, 30, 1), probe(10, 30, 2), probe(90, 100, 2)];
    assert_eq!(violated_with(&held, valid), []);
    assert_eq!(violated_with(&held, [probe(11, 99, 2)]), [Oracle::PrematureGrant]);
    // The first probe ends after the hold, so it proves nothing. The second probe must still be reported.
    assert_eq!(violated_with(&held, [probe(11, 200, 2), probe(12, 20, 2)]), [Oracle::PrematureGrant]);
    let late = [op(1, 0, &[(120, granted(1, 100))])];
    assert_eq!(violated_with(&late, [probe(105, 110, 2)]), []);
}

#[test]
fn a_probe_may_see_an_older_token_while_the_lock_is_held() {
    let first = op(1, 0, &[(10, granted(1, 1000)), (20, What::Releases)]);
    let second = op(2, 5, &[(30, granted(2, 1000))]);
    assert_eq!(violated_with(&[first, second], [probe(40, 50, 1)]), []);
}

#[test]
fn a_holder_that_continues_after_its_loss_is_found() {
    let lost = |then: u64, until| {
        op(1, 0, &[(10, granted(1, 1000)), (500, What::Lost), (then, What::Extended { until: at(until) })])
    };
    assert_eq!(violated(&[lost(600, 501)]), [Oracle::ClaimAfterLoss]);
    // An extension is allowed if it is recorded no later than the loss, or if its deadline is no later than the loss.
    assert_eq!(violated(&[lost(499, 2000)]), []);
    assert_eq!(violated(&[lost(500, 2000)]), []);
    assert_eq!(violated(&[lost(600, 500)]), []);
}

#[test]
fn an_extension_recorded_after_the_deadline_or_the_release_is_no_violation() {
    let late = op(1, 0, &[(10, granted(1, 100)), (150, What::Extended { until: at(300) })]);
    assert_eq!(violated(&[late]), []);
    let extended = (21, What::Extended { until: at(1500) });
    let first = op(1, 0, &[(10, granted(1, 1000)), (20, What::Releases), extended, (22, What::Released)]);
    assert_eq!(violated(&[first, op(2, 5, &[(30, granted(2, 900))])]), []);
}

#[test]
fn two_tokens_for_one_acquisition_are_found() {
    let granted_twice = |token| op(1, 0, &[(10, granted(1, 1000)), (50, granted(token, 1000))]);
    assert_eq!(violated(&[granted_twice(1)]), []);
    assert_eq!(violated(&[granted_twice(2)]), [Oracle::TokenChanged]);
}

#[test]
fn a_duplicate_token_is_found() {
    let first = op(1, 0, &[(10, granted(7, 1000)), (20, What::Releases)]);
    // The second client sent its request before the first client received its grant. The order of the two grants is
    // therefore unknown, and `TokenOrder` is not violated.
    let second = op(2, 5, &[(30, granted(7, 1000))]);
    assert_eq!(violated(&[first, second]), [Oracle::TokenTwice]);
}

#[test]
fn a_decreasing_token_is_found() {
    let first = op(1, 0, &[(10, granted(2, 1000)), (20, What::Releases)]);
    let second = op(2, 15, &[(30, granted(1, 1000))]);
    assert_eq!(violated(&[first, second]), [Oracle::TokenOrder]);
}

#[test]
fn tokens_of_concurrent_acquisitions_may_be_in_any_order() {
    let first = op(1, 0, &[(10, granted(2, 1000)), (20, What::Releases)]);
    let second = op(2, 5, &[(30, granted(1, 1000))]);
    assert_eq!(violated(&[first, second]), []);
}

#[test]
fn a_later_grant_must_exceed_a_token_that_a_probe_observed() {
    let cancelled = op(1, 0, &[(20, What::GaveUp)]);
    let next = |token| op(2, 30, &[(40, granted(token, 1000))]);
    assert_eq!(violated_with(&[cancelled.clone(), next(4)], [probe(10, 29, 3)]), []);
    assert_eq!(violated_with(&[cancelled.clone(), next(3)], [probe(10, 29, 3)]), [Oracle::TokenOrder]);
    // The token counts as known only after the probe's response.
    assert_eq!(violated_with(&[cancelled, next(3)], [probe(10, 30, 3)]), []);
}

#[test]
fn a_claim_without_a_recorded_request_may_have_any_token() {
    let first = op(1, 0, &[(10, granted(2, 1000)), (20, What::Releases)]);
    let mut second = op(2, 15, &[(30, granted(1, 1000))]);
    second.remove(0);
    assert_eq!(violated_with(&[first, second], [probe(16, 18, 2)]), []);
}

#[test]
fn each_lock_is_checked_separately() {
    let mut other = op(2, 15, &[(20, granted(1, 1000))]);
    other.iter_mut().for_each(|event| event.name = LockName::new("b").unwrap());
    assert_eq!(violated(&[op(1, 0, &[(10, granted(1, 1000))]), other]), []);
}

fn shared(mut events: Vec<Event>) -> Vec<Event> {
    events[0].what = What::AsksShared;
    events
}

#[test]
fn readers_overlap_with_each_other_and_never_with_a_writer() {
    let long = || shared(op(1, 0, &[(10, granted(1, 100))]));
    let short = || shared(op(2, 0, &[(20, granted(2, 30))]));
    let both = [Oracle::PrematureGrant, Oracle::ClaimOverlap];
    assert_eq!(violated(&[long(), short(), op(3, 0, &[(100, granted(3, 200))])]), []);
    assert_eq!(violated(&[long(), short(), op(3, 0, &[(50, granted(3, 200))])]), both);
    assert_eq!(violated(&[op(3, 0, &[(15, granted(1, 25))]), short()]), both);
    // The writer overlaps both readers. Its overlap with the later reader must be found too, although the earlier
    // reader's hold ends last.
    assert_eq!(violated(&[long(), op(3, 0, &[(15, granted(3, 25))]), short()]), [both, both].concat());
}

#[test]
fn tokens_are_ordered_only_between_conflicting_grants() {
    let first = || op(1, 0, &[(10, granted(5, 1000)), (20, What::Releases)]);
    let second = |token| op(2, 25, &[(30, granted(token, 1000))]);
    for token in [4, 5] {
        assert_eq!(violated(&[shared(first()), shared(second(token))]), []);
        assert!(violated(&[shared(first()), second(token)]).contains(&Oracle::TokenOrder));
        assert!(violated(&[first(), shared(second(token))]).contains(&Oracle::TokenOrder));
    }
}

#[test]
fn only_a_conflicting_grant_at_the_service_is_premature() {
    let held = || op(1, 0, &[(10, granted(1, 1000))]);
    let reader = || Probe { is_shared: true, ..probe(20, 30, 2) };
    assert_eq!(violated_with(&[shared(held())], [reader()]), []);
    assert_eq!(violated_with(&[shared(held())], [probe(20, 30, 2)]), [Oracle::PrematureGrant]);
    assert_eq!(violated_with(&[held()], [reader()]), [Oracle::PrematureGrant]);
}
