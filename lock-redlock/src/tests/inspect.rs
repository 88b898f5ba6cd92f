//! What a client concludes from the grants that the servers store.
use lock_core::{Backend, ErrorKind, Holder, Mode, Release, Result};
use lock_redis::parts::{SHARED, StoredGrant};

use super::stub::{ROUND_TRIP, Stub, backend, error, three};
use super::{grant, ms, name, timed, token};

fn shared(readers: Result<Vec<Holder>>) -> Stub {
    Stub { stored: Ok(Some(StoredGrant::new(SHARED, None))), readers, ..Stub::new() }
}

#[tokio::test(start_paused = true)]
async fn a_missing_server_is_assumed_to_have_the_longest_ttl() {
    for ttls in [[9, 5], [5, 9]] {
        let [one, two] = ttls.map(|seconds| Stub::storing(grant(1, seconds)));
        let holder = backend(&[one, two, Stub::unresponsive()]).inspect(&name()).await.unwrap().unwrap();
        assert_eq!(holder.remaining, Some(ms(9000)));
    }
}

#[tokio::test(start_paused = true)]
async fn a_listing_inspects_only_a_lock_for_which_the_scans_found_no_majority() {
    for (second, holders, round_trips) in [(Stub::storing(grant(1, 5)), 1, 1), (Stub::new(), 0, 2)] {
        let backend = backend(&[Stub::storing(grant(1, 5)).first(), second, Stub::new()]);
        let (page, elapsed) = timed(backend.list("", None)).await;
        assert_eq!((page.unwrap().items.len(), elapsed), (holders, ROUND_TRIP * round_trips));
    }
}

#[tokio::test(start_paused = true)]
async fn a_shared_lock_is_shown_without_its_readers_only_if_they_may_not_be_read() {
    for (kind, expected) in
        [(ErrorKind::Denied, Ok(Mode::Shared)), (ErrorKind::Unavailable, Err(ErrorKind::Unavailable))]
    {
        let result = backend(&three(|| shared(Err(error(kind))))).inspect(&name()).await;
        assert_eq!(result.map(|holder| holder.unwrap().mode).map_err(|error| error.kind()), expected);
    }
}

#[tokio::test(start_paused = true)]
async fn a_force_release_of_a_token_that_was_never_granted_is_not_sent() {
    let writer = || Stub { stored: Ok(Some(grant(5, 30))), ..Stub::new() };
    let reader = || shared(Ok(vec![grant(5, 30).holder(name()).with_mode(Mode::Shared)]));
    for server in [writer, reader] {
        for (only, expected, requests) in [(5, Release::Released, 1), (6, Release::NotHeld, 0)] {
            let servers = [server(), server(), Stub::unresponsive()];
            let (release, elapsed) = timed(backend(&servers).force_release(&name(), token(only))).await;
            assert_eq!((release.unwrap(), servers[0].actions().len()), (expected, requests as usize));
            assert_eq!(elapsed, ROUND_TRIP * (2 + requests), "the unresponsive server adds no latency");
        }
    }
}
