use super::*;
use crate::keeper::tests::{at, ms};

fn respond(limit: &mut Limit, in_flight: usize, millis: u64) {
    limit.on_response(Load { in_flight, target: limit.target }, ms(millis), at(0));
}

/// Returns the limit of a client whose only call took `millis`.
fn with_latency(millis: u64) -> Limit {
    let mut limit = Limit::new(ms(5000));
    respond(&mut limit, 1, millis);
    limit
}

#[test]
fn the_latency_is_a_moving_average_in_which_a_stall_counts_as_twice_the_target() {
    for (elapsed, average) in [(20, 90), (180, 110), (900, 200), (60_000, 200)] {
        let mut limit = with_latency(100);
        respond(&mut limit, 100, elapsed);
        assert_eq!(limit.latency, Some(ms(average)), "{elapsed}");
    }
}

#[test]
fn the_target_falls_under_any_load_but_rises_only_without_load() {
    for (in_flight, elapsed, target) in [(MIN, 180, 470), (MIN + 1, 180, 450), (MIN + 1, 20, 430)] {
        let mut limit = with_latency(100);
        respond(&mut limit, in_flight, elapsed);
        assert_eq!(limit.target, ms(target), "{in_flight} {elapsed}");
    }
}

#[test]
fn the_limit_grows_by_the_factor_by_which_a_call_beats_the_target() {
    for (elapsed, expected) in [(450, INITIAL), (300, 300), (150, 600), (100, 800)] {
        let mut limit = with_latency(100);
        respond(&mut limit, 200, elapsed);
        assert_eq!(limit.current, expected, "{elapsed}");
    }
}

#[test]
fn a_call_without_load_raises_only_a_limit_that_is_near_the_minimum() {
    for (current, in_flight, expected) in [(15, 8, 32), (16, 8, 16), (16, 9, 36)] {
        let mut limit = Limit { current, ..with_latency(100) };
        respond(&mut limit, in_flight, 100);
        assert_eq!(limit.current, expected, "{current} {in_flight}");
    }
}

#[test]
fn a_latency_above_the_target_halves_the_calls_in_flight() {
    for (target, in_flight, expected) in [(200, 100, INITIAL), (199, 100, 50), (199, 10, MIN), (199, 1000, INITIAL)] {
        let mut limit = with_latency(100);
        limit.on_slow_extension(ms(target), at(0));
        // This raises the average to 200 ms.
        respond(&mut limit, in_flight, 900);
        assert_eq!(limit.current, expected, "{target} {in_flight}");
    }
}

#[test]
fn the_ceiling_is_below_the_timeout_unless_the_service_is_too_distant_for_that() {
    assert_eq!(with_latency(100).ceiling(at(0)), ms(3000));
    assert_eq!(with_latency(4000).ceiling(at(0)), ms(5000));
}

#[test]
fn the_lowest_ceiling_of_the_slow_extensions_lasts_for_its_period() {
    // Each row is a second slow extension and its time, followed by the resulting ceiling and its end.
    for (second, time, ceiling, until) in
        [(500, 1000, 500, 11_000), (1000, 1000, 1000, 11_000), (2000, 9999, 1000, 10_000), (2000, 10_000, 2000, 20_000)]
    {
        let mut limit = with_latency(100);
        limit.on_slow_extension(ms(1000), at(0));
        limit.on_slow_extension(ms(second), at(time));
        assert_eq!(limit.ceiling(at(until - 1)), ms(ceiling), "{second} {time}");
        assert_eq!(limit.ceiling(at(until)), ms(3000), "{second} {time}");
    }
}
