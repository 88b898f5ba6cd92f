use lock_core::{BootTime, FencingToken};

use super::*;
use crate::history::{Became, ProcessEvent, What};

fn at(millis: u64) -> BootTime {
    BootTime::from_boot(Duration::from_millis(millis))
}

/// An acquisition that asks at `asks`, and what happens to it afterwards.
fn op(number: u64, asks: u64, then: &[(u64, What)]) -> Vec<Event> {
    let name = LockName::new("a").unwrap();
    let asks = Event::new(at(asks), number, name.clone(), What::Asks);
    let then = then.iter().map(|(millis, what)| Event::new(at(*millis), number, name.clone(), *what));
    std::iter::once(asks).chain(then).collect()
}

fn granted(token: u64, until: u64) -> What {
    What::Granted { token: FencingToken::new(token).unwrap(), until: at(until) }
}

/// What the service shows in an answer that takes from `sent` to `answered`.
fn shows(sent: u64, answered: u64, token: u64) -> Probe {
    let name = LockName::new("a").unwrap();
    Probe::new(at(sent), at(answered), name, vec![Some(FencingToken::new(token).unwrap())])
}

fn broken(ops: &[Vec<Event>]) -> Vec<Oracle> {
    broken_with(ops, None)
}

fn broken_with(ops: &[Vec<Event>], seen: impl IntoIterator<Item = Probe>) -> Vec<Oracle> {
    let lines = ops.concat().into_iter().map(Line::from).chain(seen.into_iter().map(Line::from));
    History::new(lines).violations().into_iter().map(|violation| violation.oracle).collect()
}

#[test]
fn a_sound_history_has_no_violations() {
    let released = op(1, 0, &[(10, granted(1, 1000)), (20, What::Releases)]);
    let refused = op(2, 5, &[(15, What::Refused)]);
    let ran_out = op(3, 15, &[(21, granted(2, 100))]);
    let extended = op(4, 30, &[(100, granted(3, 200)), (150, What::Extended { until: at(300) }), (250, What::Lost)]);
    let last = op(5, 30, &[(250, granted(4, 400))]);
    assert_eq!(broken(&[released, refused, ran_out, extended, last]), []);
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
    let overlaps = broken(&[long, short, third]).into_iter().filter(|oracle| *oracle == Oracle::ClaimOverlap).count();
    assert_eq!(overlaps, 2);
}

#[test]
fn a_grant_that_comes_too_early_is_found_even_if_it_ends_at_once() {
    let first = op(1, 0, &[(10, granted(1, 100))]);
    let second = op(2, 5, &[(60, granted(2, 60))]);
    assert_eq!(broken(&[first, second]), [Oracle::PrematureGrant]);
}

#[test]
fn an_extension_moves_the_end() {
    let first = op(1, 0, &[(10, granted(1, 50)), (30, What::Extended { until: at(100) })]);
    let second = op(2, 5, &[(60, granted(2, 60))]);
    assert_eq!(broken(&[first, second]), [Oracle::PrematureGrant]);
}

#[test]
fn a_grant_that_was_over_when_it_was_told_comes_not_too_early() {
    let second = || op(2, 1, &[(10, granted(2, 1000))]);
    assert_eq!(broken(&[op(1, 0, &[(12, granted(1, 9))]), second()]), []);
    assert_eq!(broken(&[op(1, 0, &[(12, granted(1, 12))]), second()]), [Oracle::PrematureGrant]);
}

#[test]
fn the_dead_hold_nothing() {
    let killed = |events: &[(u64, Became)]| {
        let ops = [op(1, 0, &[(10, granted(1, 100))]), op(1 << 32, 5, &[(60, granted(2, 90))])].concat();
        let became = events.iter().map(|(millis, became)| ProcessEvent::new(at(*millis), 0, *became).into());
        let history = History::new(ops.into_iter().map(Line::from).chain(became));
        history.violations().into_iter().map(|violation| violation.oracle).collect::<Vec<_>>()
    };
    assert_eq!(killed(&[(50, Became::Stopped), (70, Became::Dead)]), []);
    assert_eq!(killed(&[(60, Became::Dead)]), []);
    // One that goes on after a stop has believed it all the time.
    let both = [Oracle::PrematureGrant, Oracle::ClaimOverlap];
    assert_eq!(killed(&[(50, Became::Stopped), (70, Became::Running)]), both);
    assert_eq!(killed(&[(50, Became::Stopped), (61, Became::Running), (80, Became::Dead)]), both);
}

#[test]
fn a_grant_that_only_the_service_shows_may_come_too_early_too() {
    let held = [op(1, 0, &[(10, granted(1, 1000)), (100, What::Releases)])];
    // Its own token, an older one, and the next one at the very moment of its beginning or end.
    let sound = [shows(20, 30, 1), shows(10, 30, 2), shows(90, 100, 2)];
    assert_eq!(broken_with(&held, sound), []);
    assert_eq!(broken_with(&held, [shows(11, 99, 2)]), [Oracle::PrematureGrant]);
    // An answer that took longer than the hold hides no other one.
    assert_eq!(broken_with(&held, [shows(11, 200, 2), shows(12, 20, 2)]), [Oracle::PrematureGrant]);
    let late = [op(1, 0, &[(120, granted(1, 100))])];
    assert_eq!(broken_with(&late, [shows(105, 110, 2)]), []);
}

#[test]
fn an_older_token_may_be_seen_while_somebody_holds_the_lock() {
    let first = op(1, 0, &[(10, granted(1, 1000)), (20, What::Releases)]);
    let second = op(2, 5, &[(30, granted(2, 1000))]);
    assert_eq!(broken_with(&[first, second], [shows(40, 50, 1)]), []);
}

#[test]
fn a_holder_that_goes_on_after_its_loss_is_found() {
    let lost = |then: u64, until| {
        op(1, 0, &[(10, granted(1, 1000)), (500, What::Lost), (then, What::Extended { until: at(until) })])
    };
    assert_eq!(broken(&[lost(600, 501)]), [Oracle::ClaimAfterLoss]);
    // What it was told up to then, and what was no longer than that.
    assert_eq!(broken(&[lost(499, 2000)]), []);
    assert_eq!(broken(&[lost(500, 2000)]), []);
    assert_eq!(broken(&[lost(600, 500)]), []);
}

#[test]
fn an_extension_that_is_told_after_the_deadline_or_the_release_proves_nothing() {
    let late = op(1, 0, &[(10, granted(1, 100)), (150, What::Extended { until: at(300) })]);
    assert_eq!(broken(&[late]), []);
    let extended = (21, What::Extended { until: at(1500) });
    let first = op(1, 0, &[(10, granted(1, 1000)), (20, What::Releases), extended, (22, What::Released)]);
    assert_eq!(broken(&[first, op(2, 5, &[(30, granted(2, 900))])]), []);
}

#[test]
fn two_tokens_for_one_acquisition_are_found() {
    let told_twice = |token| op(1, 0, &[(10, granted(1, 1000)), (50, granted(token, 1000))]);
    assert_eq!(broken(&[told_twice(1)]), []);
    assert_eq!(broken(&[told_twice(2)]), [Oracle::TokenChanged]);
}

#[test]
fn a_token_given_twice_is_found() {
    let first = op(1, 0, &[(10, granted(7, 1000)), (20, What::Releases)]);
    // It asked before the first was told of its grant: no order is known between the two.
    let second = op(2, 5, &[(30, granted(7, 1000))]);
    assert_eq!(broken(&[first, second]), [Oracle::TokenTwice]);
}

#[test]
fn a_token_that_fell_is_found() {
    let first = op(1, 0, &[(10, granted(2, 1000)), (20, What::Releases)]);
    let second = op(2, 15, &[(30, granted(1, 1000))]);
    assert_eq!(broken(&[first, second]), [Oracle::TokenOrder]);
}

#[test]
fn tokens_of_acquisitions_under_way_together_may_come_in_any_order() {
    let first = op(1, 0, &[(10, granted(2, 1000)), (20, What::Releases)]);
    let second = op(2, 5, &[(30, granted(1, 1000))]);
    assert_eq!(broken(&[first, second]), []);
}

#[test]
fn a_token_that_the_service_showed_is_known() {
    let gave_up = op(1, 0, &[(20, What::GaveUp)]);
    let next = |token| op(2, 30, &[(40, granted(token, 1000))]);
    assert_eq!(broken_with(&[gave_up.clone(), next(4)], [shows(10, 29, 3)]), []);
    assert_eq!(broken_with(&[gave_up.clone(), next(3)], [shows(10, 29, 3)]), [Oracle::TokenOrder]);
    // Before it was shown, nobody knew.
    assert_eq!(broken_with(&[gave_up, next(3)], [shows(10, 30, 3)]), []);
}

#[test]
fn a_claim_that_may_have_asked_at_any_time_may_have_any_token() {
    let first = op(1, 0, &[(10, granted(2, 1000)), (20, What::Releases)]);
    let mut second = op(2, 15, &[(30, granted(1, 1000))]);
    second.remove(0);
    assert_eq!(broken_with(&[first, second], [shows(16, 18, 2)]), []);
}

#[test]
fn locks_are_judged_apart() {
    let mut other = op(2, 15, &[(20, granted(1, 1000))]);
    other.iter_mut().for_each(|event| event.name = LockName::new("b").unwrap());
    assert_eq!(broken(&[op(1, 0, &[(10, granted(1, 1000))]), other]), []);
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
    assert_eq!(broken(&[long(), short(), op(3, 0, &[(100, granted(3, 200))])]), []);
    assert_eq!(broken(&[long(), short(), op(3, 0, &[(50, granted(3, 200))])]), both);
    assert_eq!(broken(&[op(3, 0, &[(15, granted(1, 25))]), short()]), both);
    // A longer reader does not hide the writer from a later reader.
    assert_eq!(broken(&[long(), op(3, 0, &[(15, granted(3, 25))]), short()]), [both, both].concat());
}

#[test]
fn tokens_are_ordered_only_between_conflicting_grants() {
    let first = || op(1, 0, &[(10, granted(5, 1000)), (20, What::Releases)]);
    let second = |token| op(2, 25, &[(30, granted(token, 1000))]);
    for token in [4, 5] {
        assert_eq!(broken(&[shared(first()), shared(second(token))]), []);
        assert!(broken(&[shared(first()), second(token)]).contains(&Oracle::TokenOrder));
        assert!(broken(&[first(), shared(second(token))]).contains(&Oracle::TokenOrder));
    }
}

#[test]
fn only_a_conflicting_grant_at_the_service_is_premature() {
    let held = || op(1, 0, &[(10, granted(1, 1000))]);
    let reader = || Probe { is_shared: true, ..shows(20, 30, 2) };
    assert_eq!(broken_with(&[shared(held())], [reader()]), []);
    assert_eq!(broken_with(&[shared(held())], [shows(20, 30, 2)]), [Oracle::PrematureGrant]);
    assert_eq!(broken_with(&[held()], [reader()]), [Oracle::PrematureGrant]);
}
