//! A server that responds slowly is not treated as a dead one.
use std::time::Duration;

use futures_util::future::try_join_all;
use lock_lab::{Direction, Flow};
use lock_matrix::{Deployment, Kind};
use serde_json::json;
use tokio::time::sleep;

use crate::support::service::connect_to;

fn delay_responses(service: &Deployment, delay: Duration) {
    service.each_relay(|relay| relay.set(Direction::ToClient, Flow::Delay(delay)));
}

/// As with writes of 3 s and the default timeout, two responses take longer than `op_timeout`.
pub(super) async fn a_call_survives_while_each_response_is_in_time(kind: Kind) {
    let service = Deployment::relayed(kind).await;
    let locks = connect_to(&service, json!({ "op_timeout": "2s", "connect_timeout": "20s" })).await;
    delay_responses(&service, Duration::from_millis(1100));
    let guard = locks.lock("a").try_acquire().await.unwrap().unwrap();
    guard.finish().await.unwrap();
}

pub(super) async fn extensions_may_take_longer_than_op_timeout(kind: Kind) {
    const TTL: Duration = Duration::from_secs(20);
    let service = Deployment::relayed(kind).await;
    let locks = connect_to(&service, json!({ "op_timeout": "1s", "connect_timeout": "20s" })).await;
    let guards = try_join_all((0..20).map(|number| locks.lock(format!("n{number}")).ttl(TTL).acquire())).await.unwrap();
    delay_responses(&service, Duration::from_millis(1200));
    sleep(TTL * 3 / 2).await;
    service.each_relay(lock_lab::Relay::heal);
    for guard in guards {
        assert!(guard.is_held(), "{:?}", guard.last_failure());
    }
}
