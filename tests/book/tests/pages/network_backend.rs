//! The test that `docs/backends/writing-a-backend.md` shows.
use std::time::Duration;

use lock_core::{Attempt, Backend, Claim, ErrorKind, Extension};
use lock_lab::{Direction, Flow, Relay, Server, redis};
use lock_redis::{RedisBackend, RedisConfig};

pub(crate) async fn an_extension_can_be_retried_after_a_lost_response() {
    let server = Server::start(redis).await.unwrap();
    let relay = Relay::to(server.address()).await.unwrap();
    let backend = RedisBackend::new(RedisConfig::new("127.0.0.1", relay.address().port()));
    let claim = Claim::new("report".parse().unwrap(), Duration::from_secs(60));
    assert!(matches!(backend.try_acquire(&claim).await, Ok(Attempt::Granted(_))));
    relay.set(Direction::ToClient, Flow::Swallow);
    assert_eq!(backend.extend(&claim).await.unwrap_err().kind(), ErrorKind::Unavailable);
    relay.reset();
    relay.heal();
    assert!(matches!(backend.extend(&claim).await, Ok(Extension::Extended { .. })));
}
