use std::collections::HashMap;

use lock_fence::{Error, RedisFence};
use redis::{AsyncTypedCommands, pipe};

use crate::locks::{permit, reader, stale, writer};
use crate::resource;
use crate::store::Store;

pub(crate) async fn the_tokens_have_the_documented_format() {
    let store = Store::start("redis").await;
    let mut connection = resource::redis(store.address()).await;
    for lease in [writer(8).await, reader(9).await, permit(3).await] {
        RedisFence::enter(&connection, "order", &lease).await.unwrap();
    }
    assert_eq!(connection.hmget("order", &["token", "token:written"]).await.unwrap(), ["9", "9 8"]);
    assert_eq!(connection.hget("order/permit/0", "token").await.unwrap().unwrap(), "3");
}

pub(crate) async fn responses_are_those_of_the_pipeline() {
    let store = Store::start("redis").await;
    for protocol in ["resp2", "resp3"] {
        let client = redis::Client::open(format!("redis://{}?protocol={protocol}", store.address())).unwrap();
        let config = redis::AsyncConnectionConfig::new().set_response_timeout(None).set_connection_timeout(None);
        let mut connection = client.get_multiplexed_async_connection_with_config(&config).await.unwrap();
        let fence = RedisFence::enter(&connection, "fence", &*writer(1).await).await.unwrap();
        redis::cmd("SCRIPT").arg("FLUSH").exec_async(&mut connection).await.unwrap();
        let binary = [0, 255, b'\n'];
        for mut commands in [pipe(), pipe().atomic().clone()] {
            commands.del("count").ignore().set("key", &binary).ignore().hset("hash", "a", 1).ignore();
            commands.get("missing").get("key").incr("count", 2).hgetall("hash").mget(&["missing", "count"]);
            type Responses = (Option<String>, Vec<u8>, u64, HashMap<String, u64>, Vec<Option<u64>>);
            let fenced: Responses = fence.write(&commands).await.unwrap();
            assert_eq!(fenced, (None, binary.into(), 2, [("a".into(), 1)].into(), vec![None, Some(2)]));
            assert_eq!(fenced, commands.query_async(&mut connection).await.unwrap());
        }
        fence.write::<()>(&pipe()).await.unwrap();
    }
}

pub(crate) async fn the_token_survives_commands_that_delete_it_or_fail() {
    let store = Store::start("redis").await;
    let mut connection = resource::redis(store.address()).await;
    let old = RedisFence::enter(&connection, "order", &*writer(1).await).await.unwrap();
    let new = RedisFence::enter(&connection, "order", &*writer(2).await).await.unwrap();
    for commands in [pipe().del("order"), pipe().hincr("order", "token", -2)] {
        new.write::<()>(commands).await.unwrap();
        assert_eq!(stale(old.write::<()>(pipe().set("key", "stale")).await), [1, 2]);
    }
    let failing = pipe().del("order").set("key", "text").incr("key", 1).set("key", "skipped").clone();
    let Err(Error::Store(error)) = new.write::<()>(&failing).await else { panic!("INCR succeeded") };
    assert!(error.downcast_ref::<redis::RedisError>().unwrap().to_string().contains("not an integer"), "{error}");
    assert_eq!(stale(old.write::<()>(pipe().set("key", "stale")).await), [1, 2]);
    assert_eq!(connection.get("key").await.unwrap().unwrap(), "text");
}

pub(crate) async fn bad_input_changes_nothing() {
    let store = Store::start("redis").await;
    let mut connection = resource::redis(store.address()).await;
    let lease = writer(1).await;
    for other in ["secret", "", "-1", "0.5", "9007199254740992"] {
        connection.hset("user", "token", other).await.unwrap();
        let error = RedisFence::enter(&connection, "user", &lease).await.unwrap_err();
        assert!(matches!(error, Error::InvalidRecord(_)) && !error.to_string().contains("secret"), "{error}");
        assert_eq!(connection.hget("user", "token").await.unwrap().unwrap(), other);
    }
    connection.set("string", "kept").await.unwrap();
    assert!(matches!(RedisFence::enter(&connection, "string", &lease).await, Err(Error::Store(_))));

    let fence = RedisFence::enter(&connection, "order", &lease).await.unwrap();
    let too_long = pipe().del("string").rpush("list", vec![1; 7899]).clone();
    for commands in [&too_long, pipe().del("string").set("order", 1), pipe().del("string").hset("order", "token", 9)] {
        assert!(matches!(fence.write::<()>(commands).await, Err(Error::Unsupported(_))));
    }
    fence.write::<()>(pipe().hset("order", "kind", "token").hset("user", "token", "other")).await.unwrap();
    assert_eq!(connection.get("string").await.unwrap().unwrap(), "kept");
    let longest = pipe().rpush("list", vec![1; 7898]).rpush("list", vec![1; 7898]).clone();
    assert_eq!(fence.write::<(u64, u64)>(&longest).await.unwrap(), (7898, 2 * 7898));
}
