//! A server that responds slowly.
use std::time::Duration;

use lock_core::{Backend, ErrorKind, Extension, LockClient};
use lock_lab::{Direction, Flow, Relay};
use lock_redis::RedisBackend;
use tokio::time::sleep;

use crate::support::{Redis, acquires, claim, config, plain};

pub(crate) async fn a_slow_server_keeps_its_connection() {
    let redis = Redis::start().await;
    let relay = Relay::to(redis.server.address()).await.unwrap();
    let backend = RedisBackend::new(config(relay.address()));
    let mut claim = claim("a");
    acquires(&backend, &claim).await;
    claim.ttl = Duration::from_secs(3);
    relay.set(Direction::ToClient, Flow::Delay(Duration::from_millis(800)));
    // Only the first connection can succeed.
    relay.refuse();
    let extend_after = async |millis| {
        sleep(Duration::from_millis(millis)).await;
        assert!(matches!(backend.extend(&claim).await.unwrap(), Extension::Extended { .. }));
    };
    tokio::join!(extend_after(0), extend_after(650));
    relay.heal();
    relay.set(Direction::ToClient, Flow::Delay(Duration::from_millis(800)));
    extend_after(0).await;
    extend_after(0).await;
    assert_eq!(relay.counts().connections, 1);
}

pub(crate) async fn a_list_times_out_only_without_progress() {
    let redis = Redis::start().await;
    let fill = redis::Script::new("for key = 1, 300000 do redis.call('SET', key, '') end");
    let _: () = fill.invoke_async(&mut plain(redis.server.address()).await).await.unwrap();
    acquires(&redis.backend(), &claim("a")).await;
    let relay = Relay::to(redis.server.address()).await.unwrap();
    relay.set(Direction::ToClient, Flow::Delay(Duration::from_millis(20)));
    let locks = LockClient::new(RedisBackend::new(config(relay.address())));
    assert_eq!(locks.list("").await.unwrap().len(), 1);
    let (listed, ()) = tokio::join!(locks.list(""), async {
        sleep(Duration::from_millis(200)).await;
        relay.black_hole();
    });
    assert_eq!(listed.unwrap_err().kind(), ErrorKind::Unavailable);
}
