use std::collections::HashMap;

use lock_core::{FencingToken, LockClient, MemoryBackend};
use lock_fence::RedisFence;
use lock_lab::Server;

use crate::fencing::tokens;
use crate::markdown::only;

pub(crate) async fn a_hash_refuses_late_writes() {
    let server = Server::start(lock_lab::redis).await.unwrap();
    let client = redis::Client::open(format!("redis://{}", server.address())).unwrap();
    let connection = client.get_multiplexed_async_connection().await.unwrap();
    let script = redis::Script::new(&only("reference/fencing-by-hand.md", "Redis", "lua"));
    let run = async |token: FencingToken, write: &[&str]| -> redis::RedisResult<HashMap<String, String>> {
        script.key("order/4711").arg(token.as_u64()).arg(write).invoke_async(&mut connection.clone()).await
    };
    let [old, new] = tokens();

    let written = run(old, &["status", "new", "price", "12"]).await.unwrap();
    assert_eq!((written["status"].as_str(), written["price"].as_str()), ("new", "12"));
    assert_eq!(run(new, &[]).await.unwrap()["status"], "new");
    let refused = run(old, &["status", "late"]).await.unwrap_err();
    assert_eq!(refused.code(), Some("STALE"));
    assert_eq!(run(new, &["status", "paid"]).await.unwrap()["status"], "paid");

    // The script and the crate reject each other's stale holders, including readers.
    let locks = LockClient::builder(MemoryBackend::new()).token_offset(new.as_u64()).build();
    let reader = locks.lock("order").shared().acquire().await.unwrap();
    let fence = RedisFence::enter(&connection, "order/4711", &reader).await.unwrap();
    assert_eq!(run(new, &[]).await.unwrap_err().code(), Some("STALE"));
    run(FencingToken::new(reader.token().as_u64() + 1).unwrap(), &[]).await.unwrap();
    assert!(fence.read::<()>(&redis::pipe()).await.unwrap_err().is_stale());

    // The largest token is still a number that Lua compares exactly.
    assert_eq!(run(FencingToken::MAX, &[]).await.unwrap()["token"], FencingToken::MAX.to_string());
    let before = FencingToken::new(FencingToken::MAX.as_u64() - 1).unwrap();
    assert_eq!(run(before, &[]).await.unwrap_err().code(), Some("STALE"));
}
