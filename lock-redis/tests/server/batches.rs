//! Concurrent requests share script calls.
use std::collections::HashSet;

use futures_util::FutureExt;
use futures_util::future::join_all;
use lock_conformance::Network;
use lock_core::{Attempt, Backend, Claim, ErrorKind, Extension, FencingToken, Release};
use lock_lab::{link, soon};
use lock_redis::RedisBackend;

use crate::support::{LONG, Redis, SLOT, acquires, backend_at, claim, cluster, until};

fn claims(start: &str, count: usize) -> Vec<Claim> {
    (0..count).map(|number| claim(&format!("{start}{number}"))).collect()
}

async fn connected(backend: RedisBackend) -> RedisBackend {
    backend.inspect(&claim("a").name).await.unwrap();
    backend
}

async fn extend_and_release(backend: &RedisBackend, claims: &[Claim]) {
    for extension in join_all(claims.iter().map(|claim| backend.extend(claim))).await {
        assert!(matches!(extension, Ok(Extension::Extended { ttl, .. }) if ttl > LONG / 2), "{extension:?}");
    }
    for release in join_all(claims.iter().map(|claim| backend.release(claim))).await {
        assert_eq!(release.unwrap(), Release::Released);
    }
}

pub(crate) async fn concurrent_requests_share_calls_of_bounded_size() {
    let redis = Redis::start().await;
    let backend = connected(redis.backend()).await;
    let mut claims = claims("a", 640);
    claims[300].about.label = Some("a label".to_owned());
    claims[400].above = FencingToken::new(1 << 52).ok();
    let tokens = join_all(claims.iter().map(|claim| acquires(&backend, claim))).await;
    assert_eq!(HashSet::<_>::from_iter(&tokens).len(), claims.len());
    assert!(tokens[400].as_u64() > 1 << 52);
    assert!(redis.calls("time").await >= 10, "a call has at most 64 claims");
    assert!(acquires(&backend, &claim("b")).await > *tokens.iter().max().unwrap());
    let holders = backend.list("a", None).await.unwrap().items;
    for (claim, token) in claims.iter().zip(tokens) {
        let holder = holders.iter().find(|holder| holder.name == claim.name).unwrap();
        assert_eq!((&holder.owner, holder.token), (&claim.owner.to_string(), Some(token)));
        assert!(holder.label == claim.about.label && holder.remaining.unwrap() > LONG / 2, "{holder:?}");
    }

    // An extension never shortens a grant.
    claims.iter_mut().for_each(|claim| claim.ttl = LONG / 10);
    extend_and_release(&backend, &claims).await;
    assert!(backend.list("a", None).await.unwrap().items.is_empty());
    assert_eq!(redis.calls("publish").await, 640);
    let calls = redis.calls("evalsha").await;
    assert!(calls < 640, "{calls} calls for 1920 requests");
}

pub(crate) async fn a_claim_that_fails_does_not_affect_the_others_in_its_batch() {
    let redis = Redis::start().await;
    let () = redis.command("ACL SETUSER app on nopass ~lock:[^d]* resetchannels &lock:* +@all").await;
    let backend = connected(RedisBackend::new(redis.config().with_user("app"))).await;
    let [wrong_type, denied, held, mut released, mut exhausted] = ["hash", "denied", "held", "r", "e"].map(claim);
    let () = redis.command("HSET lock:hash field value").await;
    let () = redis.command("SET lock:held other").await;
    released.unsure = true;
    backend.release(&released).await.unwrap();
    released.unsure = false;
    exhausted.above = Some(FencingToken::MAX);

    for (bad, kind) in [
        (wrong_type, Some(ErrorKind::Denied)),
        (denied, Some(ErrorKind::Denied)),
        (held, None),
        (released, Some(ErrorKind::Unexpected)),
        (exhausted, Some(ErrorKind::Unexpected)),
    ] {
        let mut claims = claims("a", 20);
        claims[10] = bad;
        let mut attempts = join_all(claims.iter().map(|claim| backend.try_acquire(claim))).await;
        let mut extensions = join_all(claims.iter().map(|claim| backend.extend(claim))).await;
        let mut releases = join_all(claims.iter().map(|claim| backend.release(claim))).await;
        match attempts.remove(10) {
            Ok(attempt) => assert!(kind.is_none() && matches!(attempt, Attempt::Contended(_)), "{attempt:?}"),
            Err(error) => {
                assert_eq!((Some(error.kind()), error.had_no_effect()), (kind, true), "{error}");
                assert!(error.to_string().contains(&format!("\"lock:{}\"", claims[10].name)), "{error}");
            }
        }
        assert!(matches!(extensions.remove(10), Ok(Extension::Lost) | Err(_)));
        assert!(matches!(releases.remove(10), Ok(Release::NotHeld) | Err(_)));
        assert!(attempts.iter().all(|it| matches!(it, Ok(Attempt::Granted(_)))), "{attempts:?}");
        assert!(extensions.iter().all(|it| matches!(it, Ok(Extension::Extended { .. }))), "{extensions:?}");
        assert!(releases.iter().all(|it| matches!(it, Ok(Release::Released))), "{releases:?}");
    }
    assert_eq!(redis.command::<String>("GET lock:held").await, "other");
}

pub(crate) async fn a_batch_outlives_its_first_caller_and_a_lost_response_fails_each_claim() {
    let redis = Redis::start().await;
    let (address, set) = link(redis.server.address());
    let backend = connected(backend_at(&format!("redis://{address}"))).await;
    let first = claims("a", 20);
    let mut requests = Vec::from_iter(first.iter().map(|claim| backend.try_acquire(claim)));
    // The first request is sent alone, and the second opens the batch.
    let done = Vec::from_iter(requests.iter_mut().map(|request| request.now_or_never()));
    // Skipping these two requests cancels them.
    let others = requests.into_iter().zip(done).skip(2).map(async |(request, done)| match done {
        Some(attempt) => attempt,
        None => request.await,
    });
    for attempt in join_all(others).await {
        assert!(matches!(attempt, Ok(Attempt::Granted(_))), "{attempt:?}");
    }

    // The first request needs its script too.
    acquires(&backend, &claim("b")).await;
    let second = claims("c", 20);
    set(Network::RepliesLost);
    let (attempts, ()) = tokio::join!(join_all(second.iter().map(|claim| backend.try_acquire(claim))), async {
        until(async || redis.command::<u8>("EXISTS lock:c19").await == 1).await;
        set(Network::Refused);
    });
    for (claim, attempt) in second.iter().zip(attempts) {
        let error = attempt.unwrap_err();
        assert_eq!((error.kind(), error.had_no_effect()), (ErrorKind::Unavailable, false), "{error}");
        assert!(error.to_string().contains(&format!("\"lock:{}\"", claim.name)), "{error}");
    }
}

pub(crate) async fn a_batch_stays_within_one_slot_and_is_split_during_a_migration() {
    let cluster = cluster(3, 0).await;
    let backend = connected(backend_at(&cluster.url())).await;
    // The first two slots are on the first primary.
    let all = [claims("{b}", 40), claims("{f}", 40), claims("untagged", 40)].concat();
    for _ in 0..2 {
        cluster.command(0, "CONFIG RESETSTAT").await.unwrap();
        join_all(all.iter().map(|claim| acquires(&backend, claim))).await;
        extend_and_release(&backend, &all).await;
    }
    let statistics = cluster.command(0, "INFO everything").await.unwrap();
    let calls = statistics.split("cmdstat_evalsha:calls=").nth(1).unwrap().split(',').next().unwrap();
    assert!(calls.parse::<usize>().unwrap() < 3 * 80 && !statistics.contains("CROSSSLOT"), "{statistics}");

    join_all(all.iter().map(|claim| acquires(&backend, claim))).await;
    soon(cluster.begin_migration(SLOT, 0, 1)).await;
    extend_and_release(&backend, &all[..20]).await;
    soon(cluster.move_keys(SLOT, 0, 1)).await;
    extend_and_release(&backend, &all[20..]).await;
}
