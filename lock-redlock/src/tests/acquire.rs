//! Which tokens a client proposes, and which proposals it withdraws.
use lock_core::{Attempt, Backend, Claim, ErrorKind, Mode, Place};
use tokio::time::sleep;

use super::stub::{ROUND_TRIP, Stub, YES, backend, error, three};
use super::{HOUR, SECOND, claim, grant, ms, now, timed, token};
use crate::instance::Answer;
use crate::rules::Action;

async fn granted_token(servers: &[Stub], claim: &Claim) -> u64 {
    match claim.try_acquire_on(&backend(servers)).await.unwrap() {
        Attempt::Granted(grant) => grant.token.as_u64(),
        Attempt::Contended(contention) => panic!("{contention:?}"),
    }
}

fn withdrawals(server: &Stub) -> usize {
    server.actions().iter().filter(|action| matches!(action, Action::Withdraw(_))).count()
}

#[tokio::test(start_paused = true)]
async fn a_quorum_with_different_ttls_waits_only_briefly_for_the_last_server() {
    let servers = [Stub::new(), Stub::scripted([Ok(Answer::Yes(ms(1000)))]), Stub::unresponsive()];
    let (_, elapsed) = timed(granted_token(&servers, &claim())).await;
    assert_eq!(elapsed, ROUND_TRIP + ms(500));
}

#[tokio::test(start_paused = true)]
async fn a_new_token_exceeds_the_median_floor_that_the_votes_reveal() {
    let first = now() + HOUR;
    for (earlier_token, median, expected) in
        [(None, first - 1, first), (None, first, first + 1), (token(first), first, first)]
    {
        let servers = [median + 9, 0, median, 0, median + 9].map(|token_floor| Stub { token_floor, ..Stub::new() });
        let mut claim = claim();
        claim.above = token(first - 1);
        claim.token = earlier_token;
        assert_eq!(granted_token(&servers, &claim).await, expected, "{earlier_token:?}, {median}");
    }
}

#[tokio::test(start_paused = true)]
async fn only_a_claim_that_competes_with_readers_aims_ahead_after_its_second_rejection() {
    // The lead is one and a half round trips.
    for (mode, place, lead) in
        [(Mode::Exclusive, None, 0), (Mode::Exclusive, Some(" intent"), 15_000), (Mode::Shared, None, 15_000)]
    {
        // Far enough ahead that the clock does not choose the tokens, and near enough to leave room for the lead.
        let first = now() + 5 * SECOND - 20_000;
        let servers = three(|| Stub::scripted([Ok(Answer::Below(first)), Ok(Answer::Below(first + 1)), Ok(YES)]));
        let mut claim = claim();
        claim.above = token(first - 1);
        claim.mode = mode;
        claim.place = place.map(Place::new);
        assert_eq!(granted_token(&servers, &claim).await, first + 2 + lead, "{mode:?}, {place:?}");
        assert!(matches!(servers[0].actions()[1], Action::Acquire(second) if second.token == first + 1));
    }
}

#[tokio::test(start_paused = true)]
async fn a_proposal_outside_the_window_is_withdrawn_only_if_a_server_has_accepted_it() {
    for (server, expected) in [(Stub::new(), 6), (Stub::failing(error(ErrorKind::Unavailable)), 0)] {
        let off_time = || Stub::scripted([Ok(Answer::OffTime(HOUR))]);
        let servers = [server.first(), off_time(), off_time()];
        backend(&servers).try_acquire(&claim()).await.unwrap_err();
        sleep(ROUND_TRIP).await;
        assert_eq!(withdrawals(&servers[0]), expected);
    }
}

#[tokio::test(start_paused = true)]
async fn a_withdrawal_skips_the_servers_that_rejected_it_unless_an_earlier_request_is_in_doubt() {
    for (unsure, expected) in [(false, [1, 0, 0]), (true, [1, 1, 1])] {
        let servers = [Stub::new().first(), Stub::storing(grant(1, 5)), Stub::storing(grant(1, 5))];
        let mut claim = claim();
        claim.unsure = unsure;
        backend(&servers).try_acquire(&claim).await.unwrap();
        assert_eq!(servers.each_ref().map(withdrawals), expected);
    }
}

#[tokio::test(start_paused = true)]
async fn a_split_vote_is_retried_five_times() {
    let servers = [Stub::new().first(), Stub::storing(grant(1, 5)), Stub::storing(grant(2, 5))];
    assert!(matches!(backend(&servers).try_acquire(&claim()).await, Ok(Attempt::Contended(_))));
    assert_eq!(withdrawals(&servers[0]), 6);
}
