use lock_core::{Error, ErrorKind};

use super::*;
use crate::tests::{MAX_TTL, SECOND, grant};

const PENDING: Response<Vote> = None;

/// The proposed token.
const TOKEN: u64 = 100 * SECOND;

fn tally(responses: &[Response<Vote>]) -> Tally<'_> {
    Tally { responses, max_ttl: MAX_TTL, drift: 0.0 }
}

fn vote(answer: Answer) -> Response<Vote> {
    Some(Ok(Vote { answer, age: MAX_TTL }))
}

fn yes(seconds: u64) -> Response<Vote> {
    vote(Answer::Yes(Duration::from_secs(seconds)))
}

fn restarted_yes(seconds: u64) -> Response<Vote> {
    Some(Ok(Vote { answer: Answer::Yes(Duration::from_secs(seconds)), age: Duration::ZERO }))
}

fn held(token: u64, seconds: u64) -> Response<Vote> {
    vote(Answer::No(Some(grant(token, seconds))))
}

fn below(fence: u64) -> Response<Vote> {
    vote(Answer::Below(fence))
}

fn off_time(time: u64) -> Response<Vote> {
    vote(Answer::OffTime(time))
}

fn failed() -> Response<Vote> {
    Some(Err(Error::new(ErrorKind::Unavailable, "down")))
}

#[test]
fn a_request_is_decided_once_a_pending_response_cannot_improve_the_result() {
    for (responses, is_decided) in [
        (vec![yes(20), yes(11), PENDING], true),
        (vec![yes(20), yes(10), PENDING], false),
        (vec![restarted_yes(20), restarted_yes(20), PENDING], false),
        (vec![held(1, 5), held(2, 5), PENDING], true),
        (vec![held(1, 5), held(1, 5), held(1, 5), yes(20), PENDING], true),
        (vec![held(1, 5), yes(20), PENDING], false),
        (vec![held(1, 5), below(TOKEN), PENDING], false),
        (vec![held(1, 5), failed(), PENDING], false),
        (vec![yes(20), below(TOKEN), PENDING], false),
        (vec![below(TOKEN), below(TOKEN + SECOND - 1), PENDING], true),
        (vec![below(TOKEN), below(TOKEN + SECOND), PENDING], false),
        (vec![off_time(0), off_time(SECOND - 1), PENDING], true),
        (vec![off_time(0), off_time(SECOND), PENDING], false),
        (vec![failed(), failed(), failed()], true),
    ] {
        assert_eq!(tally(&responses).is_decided(), is_decided, "{responses:?}");
    }
}

#[test]
fn the_ttl_of_a_restarted_server_counts_only_if_the_quorum_needs_that_server() {
    for (responses, seconds) in [
        ([yes(20), yes(18), restarted_yes(5)], 18),
        ([yes(20), yes(18), restarted_yes(30)], 18),
        ([yes(20), restarted_yes(18), restarted_yes(5)], 5),
    ] {
        assert_eq!(tally(&responses).safe_ttl(), Duration::from_secs(seconds), "{responses:?}");
    }
}

#[test]
fn the_servers_time_is_the_median_of_at_least_a_majority() {
    for (responses, time) in [
        ([off_time(900), off_time(1), off_time(31), off_time(32), off_time(30)], Some(31)),
        ([off_time(900), off_time(1), off_time(31), yes(20), yes(20)], Some(31)),
        ([off_time(30), off_time(31), yes(20), yes(20), failed()], None),
    ] {
        assert_eq!(tally(&responses).server_time(), time, "{responses:?}");
    }
}

#[test]
fn a_free_lock_gets_a_compromise_with_a_clock_that_is_just_outside_the_window() {
    for (time, compromise) in [
        (TOKEN + 10 * SECOND - 1, None),
        (TOKEN + 10 * SECOND, Some(TOKEN + 5 * SECOND)),
        (TOKEN + 15 * SECOND - 1, Some(TOKEN + 10 * SECOND - 1)),
        (TOKEN + 15 * SECOND, None),
        (TOKEN - 12 * SECOND, Some(TOKEN - 7 * SECOND)),
    ] {
        assert_eq!(tally(&[off_time(time), yes(20), failed()]).compromise_time(TOKEN), compromise, "{time}");
        assert_eq!(tally(&[off_time(time), yes(20), held(1, 5)]).compromise_time(TOKEN), None, "{time}");
    }
}

#[test]
fn readers_are_distinguished_from_a_writer() {
    let readers = vote(Answer::No(Some(StoredGrant::new(SHARED, None))));
    assert!(tally(&[readers, held(1, 5), yes(20)]).has_readers());
    assert!(!tally(&[held(1, 5), held(1, 5), yes(20)]).has_readers());
}

#[test]
fn a_vote_is_split_if_this_claim_has_a_server_and_no_claim_has_a_majority() {
    assert!(tally(&[yes(20), held(1, 5), held(2, 5)]).is_split());
    assert!(!tally(&[yes(20), held(1, 5), held(1, 5)]).is_split());
    assert!(!tally(&[held(1, 5), held(2, 5), held(3, 5)]).is_split());
}

#[test]
fn contention_reports_the_token_of_a_majority_and_when_a_majority_is_free() {
    let forever = || vote(Answer::No(Some(StoredGrant::new("another library", None))));
    for (responses, token, seconds) in [
        ([held(1, 9), held(1, 5), yes(20)], Some(1), Some(5)),
        ([held(1, 9), held(2, 5), held(3, 7)], None, Some(7)),
        ([held(1, 9), restarted_yes(20), yes(20)], None, None),
        ([forever(), forever(), yes(20)], None, None),
    ] {
        let contention = tally(&responses).contention().unwrap();
        assert_eq!(contention.token.map(|token| token.as_u64()), token, "{responses:?}");
        assert_eq!(contention.retry_after, seconds.map(Duration::from_secs), "{responses:?}");
    }
}

#[test]
fn another_token_helps_only_if_a_majority_is_free() {
    assert!(tally(&[below(TOKEN), yes(20), held(1, 5)]).needs_another_token());
    assert!(!tally(&[below(TOKEN), failed(), held(1, 5)]).needs_another_token());
}
