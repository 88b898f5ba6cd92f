//! The lock protocol on one server: round trips, keys, fencing tokens and compatibility with other clients.
use std::time::Duration;

use lock_core::{Backend, Claim, ErrorKind, Extension, FencingToken, Release};
use lock_lab::{Data, Relay};
use lock_redis::RedisBackend;
use rslock::LockManager;

use crate::support::{LONG, Redis, acquires, assert_refused, claim, config, reader};

pub(crate) async fn each_call_is_one_round_trip_and_one_more_after_a_script_flush() {
    let redis = Redis::start().await;
    let relay = Relay::to(redis.server.address()).await.unwrap();
    let backend = RedisBackend::new(config(relay.address()));
    for scripts_are_cached in [false, true, false] {
        if !scripts_are_cached {
            let _: () = redis.command("SCRIPT FLUSH").await;
        }
        let claim = claim("a");
        // The first call also connects.
        backend.inspect(&"b".parse().unwrap()).await.unwrap();
        let mut before = relay.counts().to_server.chunks;
        let mut round_trips = |call: &str, expected: u64| {
            let now = relay.counts().to_server.chunks;
            assert_eq!(now - before, expected, "{call}");
            before = now;
        };
        let first = if scripts_are_cached { 1 } else { 2 };
        acquires(&backend, &claim).await;
        round_trips("acquire", first);
        assert!(matches!(backend.extend(&claim).await.unwrap(), Extension::Extended { .. }));
        round_trips("extend", 1);
        assert!(backend.inspect(&claim.name).await.unwrap().is_some());
        round_trips("inspect", 1);
        assert_eq!(backend.release(&claim).await.unwrap(), Release::Released);
        round_trips("release", first);
    }
}

pub(crate) async fn plain_clients_exclude_and_are_excluded() {
    let redis = Redis::start().await;
    let backend = redis.backend();
    let claim = claim("a");
    let response: Option<String> = redis.command("SET lock:a outsider NX PX 600000").await;
    assert!(response.is_some());
    assert_refused(&backend, &claim).await;
    assert_eq!(backend.extend(&claim).await.unwrap(), Extension::Lost);
    assert_eq!(backend.release(&claim).await.unwrap(), Release::NotHeld);
    let holder = backend.inspect(&claim.name).await.unwrap().unwrap();
    assert_eq!((holder.owner.as_str(), holder.token, holder.pid), ("outsider", None, None));
    assert!(holder.remaining.unwrap() <= LONG);

    let _: () = redis.command("DEL lock:a").await;
    acquires(&backend, &claim).await;
    let response: Option<String> = redis.command("SET lock:a outsider NX PX 600000").await;
    assert_eq!(response, None);
    backend.release(&claim).await.unwrap();

    // Some clients set a lock without a TTL.
    let _: () = redis.command("SET lock:a outsider").await;
    assert_refused(&backend, &claim).await;
    assert_eq!(backend.inspect(&claim.name).await.unwrap().unwrap().remaining, None);
    assert_eq!(backend.force_release(&claim.name, None).await.unwrap(), Release::Released);
    acquires(&backend, &claim).await;
}

pub(crate) async fn rslock_excludes_and_is_excluded() {
    let redis = Redis::start().await;
    let mut manager = LockManager::new(vec![format!("redis://{}", redis.server.address())]);
    manager.set_retry(1, Duration::from_millis(1));
    let backend = redis.backend();
    let claim = claim("a");
    let lock = manager.lock(b"lock:a", LONG).await.unwrap();
    assert_refused(&backend, &claim).await;
    assert!(backend.inspect(&claim.name).await.unwrap().unwrap().token.is_none());
    manager.unlock(&lock).await;
    acquires(&backend, &claim).await;
    manager.lock(b"lock:a", LONG).await.unwrap_err();
    backend.release(&claim).await.unwrap();
    manager.lock(b"lock:a", LONG).await.unwrap();
}

pub(crate) async fn a_key_of_another_type_is_named_in_the_error_and_left_unchanged() {
    let redis = Redis::start().await;
    let backend = redis.backend();
    let claim = claim("a");
    let _: () = redis.command("HSET lock:a field value").await;
    for error in [backend.try_acquire(&claim).await.unwrap_err(), backend.inspect(&claim.name).await.unwrap_err()] {
        assert_eq!(error.kind(), ErrorKind::Denied);
        assert!(error.to_string().contains("\"lock:a\"") && error.had_no_effect(), "{error}");
        assert!(error.to_string().ends_with("wrong kind of value; delete it, or choose another prefix"), "{error}");
    }
    assert_eq!(backend.extend(&claim).await.unwrap(), Extension::Lost);
    assert_eq!(backend.release(&claim).await.unwrap(), Release::NotHeld);
    assert_eq!(backend.force_release(&claim.name, None).await.unwrap(), Release::NotHeld);
    assert!(backend.list("", None).await.unwrap().items.is_empty());
    assert_eq!(redis.command::<String>("HGET lock:a field").await, "value");
}

pub(crate) async fn tokens_increase_after_data_loss_and_exceed_those_that_a_client_has_seen() {
    let redis = Redis::start().await;
    let backend = redis.backend();
    let mut tokens = Vec::new();
    for loss in ["", "FLUSHALL", "restart"] {
        match loss {
            "restart" => redis.server.restart(Data::Lost).await.unwrap(),
            "" => {}
            command => redis.command(command).await,
        }
        // The client may not have noticed yet that the restart broke its connection.
        let mut claim = claim("a");
        while let Err(error) = backend.try_acquire(&claim).await {
            assert_eq!(error.kind(), ErrorKind::Unavailable, "{error}");
        }
        tokens.push(acquires(&backend, &claim).await);
        // The last token came from a clock that was far ahead, and only the client remembers it.
        claim = self::claim(&format!("{loss} ahead"));
        claim.above = FencingToken::new(1 << 52).ok();
        assert_eq!(acquires(&backend, &claim).await.as_u64(), (1 << 52) + 1);
        let _: () =
            redis::cmd("FLUSHALL").query_async(&mut crate::support::plain(redis.server.address()).await).await.unwrap();
    }
    assert!(tokens.is_sorted_by(|earlier, later| earlier < later), "{tokens:?}");
}

pub(crate) async fn an_acquire_after_the_maximum_token_is_an_error() {
    let redis = Redis::start().await;
    for (prefix, new_claim) in [("exclusive:", claim as fn(&str) -> Claim), ("shared:", reader)] {
        let backend = RedisBackend::new(redis.config().with_prefix(prefix));
        let [mut above_maximum, mut last, next] = ["a", "b", "c"].map(new_claim);
        above_maximum.above = Some(FencingToken::MAX);
        last.above = FencingToken::new(FencingToken::MAX.as_u64() - 1).ok();
        let is_rejected = async |claim: &Claim| {
            let error = backend.try_acquire(claim).await.unwrap_err();
            assert_eq!(error.kind(), ErrorKind::Unexpected);
            assert!(error.to_string().contains(&FencingToken::MAX.to_string()), "{error}");
            assert_eq!(backend.inspect(&claim.name).await.unwrap(), None);
        };
        is_rejected(&above_maximum).await;
        assert_eq!(acquires(&backend, &last).await, FencingToken::MAX);
        is_rejected(&next).await;
    }
}

pub(crate) async fn locks_are_listed_in_order_and_nothing_else_is() {
    let redis = Redis::start().await;
    let backend = redis.backend();
    // More keys than one `SCAN` call visits.
    let fill = "for i = 1, 3000 do redis.call('SET', 'lock:many/' .. string.format('%04d', i), 'x', 'PX', 600000) end";
    let _: () =
        redis::Script::new(fill).invoke_async(&mut crate::support::plain(redis.server.address()).await).await.unwrap();
    let _: () = redis.command("SET other:many/1 x").await;
    let _: () = redis.command("RPUSH lock:many/list x").await;
    let mut own = claim("ma*y/[1]");
    own.about.label = Some("two  words ".to_owned());
    own.unsure = true;
    acquires(&backend, &own).await;
    let names = async |prefix: &str| {
        let page = backend.list(prefix, None).await.unwrap();
        assert_eq!(page.next, None);
        page.items.into_iter().map(|holder| holder.name.to_string()).collect::<Vec<_>>()
    };
    let many = names("many/").await;
    assert_eq!((many.len(), many[0].as_str(), many[2999].as_str()), (3000, "many/0001", "many/3000"));
    assert!(many.is_sorted());
    assert_eq!(names("ma*").await, ["ma*y/[1]"]);
    assert_eq!(names("").await.len(), 3001);
    let rest = backend.list("many/", Some(&"many/2999".parse().unwrap())).await.unwrap().items;
    assert_eq!(rest.len(), 1);
    let holder = backend.inspect(&own.name).await.unwrap().unwrap();
    assert_eq!(backend.list("ma*", None).await.unwrap().items[0].label, holder.label);
    assert_eq!((holder.label, holder.host), (own.about.label.clone(), Some(own.about.host.to_string())));
    assert_eq!(holder.pid, Some(std::process::id()));
    let difference = own.about.since.duration_since(holder.since.unwrap()).unwrap();
    assert!(difference < Duration::from_millis(1), "{difference:?}");
    backend.release(&own).await.unwrap();
    assert!(names("ma*").await.is_empty());
}

pub(crate) async fn prefixes_and_databases_isolate_locks() {
    let redis = Redis::start().await;
    let configs = [redis.config(), redis.config().with_prefix("app:"), redis.config().with_database(1)];
    let backends = configs.map(RedisBackend::new);
    for backend in &backends {
        acquires(backend, &claim("a")).await;
    }
    for backend in &backends {
        assert_refused(backend, &claim("a")).await;
    }
    // Every key starts with the prefix, so that an ACL can limit a user to it.
    let keys: Vec<String> = redis.command("KEYS *").await;
    assert!(keys.iter().all(|key| key.starts_with("lock:") || key.starts_with("app:")), "{keys:?}");
}
