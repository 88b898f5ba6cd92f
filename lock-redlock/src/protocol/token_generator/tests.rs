use super::*;
use crate::tests::{HOUR, SECOND, ms, now};

/// Checks that `generate` returns the local time during its call, plus `lead` microseconds.
#[track_caller]
fn assert_leads_clock(lead: u64, generate: impl FnOnce() -> u64) {
    let earliest = now() + lead;
    let value = generate();
    let expected = earliest..=now() + lead;
    assert!(expected.contains(&value), "{value} is not in {expected:?}");
}

#[test]
fn a_stamp_is_the_time_unless_it_has_to_exceed_a_higher_value() {
    let tokens = TokenGenerator::default();
    assert_leads_clock(0, || tokens.next_stamp(0));
    let ahead = now() + HOUR;
    assert_eq!(tokens.next_stamp(ahead), ahead + 1);
}

#[test]
fn a_retry_aims_one_and_a_half_round_trips_ahead_but_stays_within_half_the_window() {
    let tokens = TokenGenerator::default();
    assert_leads_clock(3 * SECOND, || tokens.ahead_of(0, ms(2000)));
    assert_leads_clock(5 * SECOND, || tokens.ahead_of(0, ms(4000)));
    let fence = now() + HOUR;
    assert_eq!(tokens.ahead_of(fence, ms(2000)), fence);
}

#[test]
fn tokens_follow_the_servers_clock_after_an_adjustment() {
    let tokens = TokenGenerator::default();
    assert_leads_clock(HOUR, || {
        tokens.adjust_clock(now() + HOUR);
        tokens.next(OwnerId::random(), 0)
    });
}

#[test]
fn a_proposal_is_forgotten_once_it_is_too_far_ahead_of_the_servers_to_be_granted() {
    let tokens = TokenGenerator::default();
    let token = tokens.next(OwnerId::random(), now() + HOUR);
    let earliest_time = token - 12 * SECOND;
    for (server_time, highest) in [(earliest_time, token), (earliest_time - 1, earliest_time - 1)] {
        tokens.adjust_clock(server_time);
        assert_eq!(tokens.highest_token(), highest);
    }
}
