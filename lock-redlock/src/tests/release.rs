//! Which requests in flight a release covers, and how it is retried.
use futures_util::future::join_all;
use lock_core::{Backend, ErrorKind, Mode, Release};
use tokio::time::sleep;

use super::stub::{Call, ROUND_TRIP, Stub, YES, backend, error, three};
use super::{HOUR, MAX_TTL, claim, ms, now, token};
use crate::instance::Answer;
use crate::rules::{Action, Grant};

#[tokio::test(start_paused = true)]
async fn a_release_covers_the_highest_proposal_unless_the_claims_token_is_certain() {
    let highest = now() + HOUR;
    for (unsure, known_token, expected) in [(false, token(5), 5), (true, token(5), highest), (false, None, highest)] {
        let servers = three(Stub::new);
        let backend = backend(&servers);
        let mut claim = claim();
        claim.above = token(highest - 1);
        backend.try_acquire(&claim).await.unwrap();
        claim.unsure = unsure;
        claim.token = known_token;
        backend.release(&claim).await.unwrap();
        assert_eq!(servers[0].actions()[1..], [Action::End(Grant { owner: claim.owner, token: expected })]);
    }
}

#[tokio::test(start_paused = true)]
async fn a_readers_restore_is_retried_above_the_floor_and_its_release_covers_the_last_stamp() {
    for (floor, restores) in [(1, 1), (now() + HOUR, 2)] {
        let lacking = Stub::scripted([Ok(Answer::No(None)), Ok(Answer::Below(floor)), Ok(YES)]);
        let backend = backend(&[Stub::new(), Stub::new(), lacking.clone()]);
        let mut reader = claim();
        reader.mode = Mode::Shared;
        reader.token = token(5);
        backend.extend(&reader).await.unwrap();
        sleep(ms(1000)).await;
        assert_eq!(lacking.actions().len(), 1 + restores);
        let Some(Call::Vote { stamp, .. }) = lacking.calls().pop() else { panic!("there is no restore") };
        assert!(stamp > floor);

        backend.release(&reader).await.unwrap();
        let action = Action::End(Grant { owner: reader.owner, token: 5 });
        assert_eq!(lacking.calls().pop(), Some(Call::Vote { action, stamp }));
    }
}

#[tokio::test(start_paused = true)]
async fn a_release_without_a_place_cleans_up_only_for_a_waiting_writer_in_doubt() {
    for (unsure, may_queue, mode, cleans_up) in [
        (true, true, Mode::Exclusive, true),
        (false, true, Mode::Exclusive, false),
        (true, false, Mode::Exclusive, false),
        (true, true, Mode::Shared, false),
    ] {
        let server = Stub::new();
        let mut claim = claim();
        claim.unsure = unsure;
        claim.may_queue = may_queue;
        claim.mode = mode;
        backend(&[server.clone(), Stub::new(), Stub::new()]).release(&claim).await.unwrap();
        for call in [Call::LeaveQueue(None), Call::SetIntent { is_waiting: false }] {
            assert_eq!(server.calls().contains(&call), cleans_up, "{call:?} for {claim:?}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_majority_of_restarted_servers_is_enough_for_a_release() {
    let restarted = || Stub { uptime: ms(0), ..Stub::new() };
    let backend = backend(&[restarted(), restarted(), Stub::failing(error(ErrorKind::Unavailable))]);
    assert_eq!(backend.release(&claim()).await.unwrap(), Release::Released);
}

#[tokio::test(start_paused = true)]
async fn a_release_is_retried_until_its_grant_has_expired() {
    let start_of_retry_31 = (ms(500) + ROUND_TRIP) * 30 + ms(500);
    for (ttl, retries) in [(start_of_retry_31, 30), (start_of_retry_31 + ms(1), 31)] {
        let servers = [Stub::failing(error(ErrorKind::Unavailable))];
        let mut claim = claim();
        claim.ttl = ttl;
        backend(&servers).release(&claim).await.unwrap_err();
        sleep(MAX_TTL).await;
        assert_eq!(servers[0].actions().len(), 1 + retries);
    }
}

#[tokio::test(start_paused = true)]
async fn at_most_a_thousand_releases_wait_for_a_server_to_recover() {
    let mut answers = vec![Err(error(ErrorKind::Unavailable)); 1001];
    answers.push(Ok(YES));
    let servers = [Stub::scripted(answers)];
    let backend = backend(&servers);
    let claim = claim();
    join_all((0..1001).map(|_| backend.release(&claim))).await;
    sleep(MAX_TTL).await;
    assert_eq!(servers[0].actions().len(), 1001 + 1000);
}
