//! What the core sends to a service with a claim, and what it learns from the responses. Under a paused clock.

use std::time::Duration;

use lock_core::{Attempt, Contention, Error, ErrorKind, Extension, Grant, Op, Place};
use tokio::time::sleep;

use crate::scripted::*;

#[tokio::test(start_paused = true)]
async fn a_token_that_goes_backwards_is_an_error_and_its_grant_is_released() {
    let (service, client) = Scripted::default().client();
    service.will_attempt(Ok(grant(7, TTL)));
    client.lock("a").acquire().await.unwrap().release().await.unwrap();
    for wrong in [7, 1] {
        service.will_attempt(Ok(grant(wrong, TTL)));
        let error = client.lock("a").acquire().await.unwrap_err();
        assert_eq!(error.kind(), ErrorKind::TokenRegression, "{error}");
        let expected = format!("lock \"a\": fencing token went backwards (got {wrong}, already saw 7)");
        assert!(error.to_string().starts_with(&expected), "{error}");
        sleep(Duration::from_millis(1)).await;
        let owner = service.claims(Op::TryAcquire).last().unwrap().owner;
        assert_eq!(service.claims(Op::Release).last().unwrap().owner, owner);
    }
    assert_eq!(service.claims(Op::TryAcquire).last().unwrap().above, Some(token(7)));
    assert_eq!(client.lock("b").acquire().await.unwrap().token(), token(1), "another name has tokens of its own");
    assert_eq!(client.lock("a").acquire().await.unwrap().token(), token(8));
}

#[tokio::test(start_paused = true)]
async fn a_retry_that_finds_its_own_grant_is_no_regression() {
    let (service, client) = Scripted::default().client();
    // The first response is lost. The client then sees token 5, which belongs to the grant in that response.
    service.will_attempt(no_response());
    service.will_attempt(Ok(Attempt::Contended(Contention::new().with_token(token(5)))));
    service.will_attempt(Ok(grant(5, TTL)));
    assert_eq!(client.lock("a").acquire().await.unwrap().token(), token(5));
}

#[tokio::test(start_paused = true)]
async fn contention_teaches_the_highest_token() {
    let (service, client) = Scripted::default().client();
    service.will_attempt(Ok(Attempt::Contended(Contention::new().with_token(token(41)))));
    assert!(client.lock("a").try_acquire().await.unwrap().is_none());
    assert_eq!(client.lock("a").acquire().await.unwrap().token(), token(42));
    assert_eq!(service.claims(Op::TryAcquire)[1].above, Some(token(41)));
}

#[tokio::test(start_paused = true)]
async fn a_claim_is_unsure_from_its_first_missing_response_to_its_end() {
    let (service, client) = Scripted::default().client();
    service.will_attempt(no_response());
    service.will_extend(Ok(Extension::extended(TTL)));
    let guard = client.lock("a").ttl(TTL).acquire().await.unwrap();
    guard.extend(TTL).await.unwrap();
    guard.release().await.unwrap();
    let unsure = |op| service.claims(op).iter().map(|claim| claim.unsure).collect::<Vec<_>>();
    assert_eq!(unsure(Op::TryAcquire), [false, true]);
    assert_eq!(unsure(Op::Extend), [true]);
    assert_eq!(unsure(Op::Release), [true]);
    let owners: Vec<_> = locked(&service.requests).iter().map(|request| request.claim.owner).collect();
    assert!(owners.windows(2).all(|pair| pair[0] == pair[1]), "a retry repeats the same claim");

    client.lock("b").acquire().await.unwrap().release().await.unwrap();
    assert!(!service.claims(Op::Release)[1].unsure, "every request of this claim got a response");
}

#[tokio::test(start_paused = true)]
async fn a_refused_claim_leaves_nothing_to_release() {
    let (service, client) = Scripted::default().client();
    service.will_attempt(Err(Error::new(ErrorKind::Denied, "no rights")));
    assert_eq!(client.lock("a").acquire().await.unwrap_err().kind(), ErrorKind::Denied);
    service.will_attempt(Ok(Attempt::Contended(Contention::new())));
    assert!(client.lock("a").try_acquire().await.unwrap().is_none());
    sleep(TTL).await;
    assert!(service.claims(Op::Release).is_empty());
}

#[tokio::test(start_paused = true)]
async fn the_place_of_the_last_response_is_sent_with_the_next_call() {
    let (service, client) = Scripted::default().client();
    let place = |name: &str| Place::new(name);
    service.will_attempt(Ok(Attempt::Contended(Contention::new().with_place(place("third")))));
    service.will_attempt(Ok(Attempt::Contended(Contention::new())));
    service.will_attempt(Ok(Attempt::Granted(Grant::new(token(1), TTL).with_place(place("first")))));
    service.will_extend(Ok(Extension::extended_at(TTL, place("moved"))));
    let guard = client.lock("a").ttl(TTL).acquire().await.unwrap();
    guard.extend(TTL).await.unwrap();
    guard.release().await.unwrap();
    let places: Vec<_> = locked(&service.requests).iter().map(|request| request.claim.place.clone()).collect();
    assert_eq!(places, [None, Some(place("third")), None, Some(place("first")), Some(place("moved"))]);
}

#[tokio::test(start_paused = true)]
async fn a_waiter_that_gives_up_without_a_queue_has_nothing_to_take_back() {
    let (service, client) = Scripted::default().client();
    for _ in 0..100 {
        service.will_attempt(Ok(Attempt::Contended(Contention::new())));
    }
    let error = client.lock("a").wait(Duration::from_secs(10)).acquire().await.unwrap_err();
    assert_eq!(error.kind(), ErrorKind::Timeout);
    assert_eq!(client.close(TTL).await, []);
    assert!(service.claims(Op::Release).is_empty());
}

#[tokio::test(start_paused = true)]
async fn only_a_claim_that_waits_may_queue() {
    let (service, client) = Scripted::default().client();
    client.lock("a").acquire().await.unwrap().release().await.unwrap();
    client.lock("a").try_acquire().await.unwrap().unwrap().release().await.unwrap();
    client.lock("a").wait(Duration::ZERO).acquire().await.unwrap().release().await.unwrap();
    let may_queue: Vec<_> = service.claims(Op::TryAcquire).iter().map(|claim| claim.may_queue).collect();
    assert_eq!(may_queue, [true, false, false]);
}

#[tokio::test(start_paused = true)]
async fn the_grant_is_watched_where_it_now_stands() {
    let (service, client) = Scripted::default().client();
    let moved = Place::new("moved");
    service.will_extend(Ok(Extension::extended_at(TTL, moved.clone())));
    let _guard = client.lock("a").ttl(TTL).acquire().await.unwrap();
    while locked(&service.watched).len() < 2 {
        sleep(TTL / 100).await;
    }
    assert_eq!(*locked(&service.watched), [None, Some(moved)]);
}

#[tokio::test(start_paused = true)]
async fn a_new_claim_after_one_that_was_granted_too_late_is_sure() {
    let (service, client) = Scripted::default().client();
    service.will_attempt(no_response());
    service.will_attempt(Ok(grant(1, Duration::from_nanos(1))));
    let _guard = client.lock("a").ttl(TTL).acquire().await.unwrap();
    let claims = service.claims(Op::TryAcquire);
    let [first, retry, replacement] = &claims[..] else { panic!("{claims:?}") };
    assert_eq!(retry.owner, first.owner);
    assert_ne!(replacement.owner, first.owner);
    assert_eq!([first.unsure, retry.unsure, replacement.unsure], [false, true, false]);
    assert_eq!(service.claims(Op::Release)[0].owner, first.owner);
}

/// The first claim in a service's queue already has its token, which the client may see in another claim's response.
#[tokio::test(start_paused = true)]
async fn a_token_reported_as_another_holders_may_be_the_claims_own() {
    let (service, client) = Scripted::default().client();
    service.will_attempt(Ok(Attempt::Contended(Contention::new().with_place(Place::new("second")))));
    service.will_attempt(Ok(Attempt::Contended(Contention::new().with_token(token(5)))));
    service.will_attempt(Ok(grant(5, TTL)));
    let waiter = tokio::spawn({
        let lock = client.lock("a").ttl(TTL);
        async move { lock.acquire().await }
    });
    sleep(Duration::from_millis(1)).await;
    assert!(client.lock("a").try_acquire().await.unwrap().is_none());
    assert_eq!(waiter.await.unwrap().unwrap().token(), token(5));
    let above: Vec<_> = service.claims(Op::TryAcquire).iter().map(|claim| claim.above).collect();
    assert_eq!(above, [None; 3], "a claim's own token must not be sent as its lower bound");
}

#[tokio::test(start_paused = true)]
async fn a_call_that_certainly_did_nothing_makes_no_claim_unsure() {
    let (service, client) = Scripted::default().client();
    let refused = || Error::new(ErrorKind::Unavailable, "connection refused").without_effect();
    service.will_attempt(Err(refused()));
    service.will_extend(Err(refused()));
    let guard = client.lock("a").ttl(TTL).acquire().await.unwrap();
    assert_eq!(guard.extend(TTL).await.unwrap_err().kind(), ErrorKind::Unavailable);
    guard.release().await.unwrap();
    assert!(locked(&service.requests).iter().all(|request| !request.claim.unsure));
}

#[tokio::test(start_paused = true)]
async fn nothing_is_left_to_clean_up_after_calls_that_did_nothing() {
    let (service, client) = Scripted::default().client();
    for _ in 0..1000 {
        service.will_attempt(Err(Error::new(ErrorKind::Unavailable, "connection refused").without_effect()));
    }
    let error = client.lock("a").ttl(TTL).wait(TTL).acquire().await.unwrap_err();
    assert_eq!(error.kind(), ErrorKind::Unavailable, "{error}");
    assert_eq!(client.lock("a").try_acquire().await.unwrap_err().kind(), ErrorKind::Unavailable);
    assert!(client.close(Duration::ZERO).await.is_empty());
    assert!(service.claims(Op::Release).is_empty());
}
