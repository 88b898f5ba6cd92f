//! The traces and the probes of one instance.
use std::time::Duration;

use lock_lab::{Probe, Server, postgres, redis};
use opentelemetry_proto::tonic::common::v1::any_value::Value::{IntValue, StringValue};
use opentelemetry_proto::tonic::trace::v1::status::StatusCode;

use crate::collector::{Collector, attribute};
use crate::instance::Instance;

pub async fn a_collector_receives_the_spans_of_locks_and_the_probes_differ() {
    let (database, server) = tokio::try_join!(Server::start(postgres), Server::start(redis)).unwrap();
    let url = format!("redis://{}", server.address());
    let collector = Collector::start();
    let configure = |config: String| {
        let config = config.replace("# traces", "traces").replace("localhost:4317", &collector.address.to_string());
        config.replace(r#"wait = "60s""#, r#"wait = "3s""#)
    };
    let database = format!("postgres://postgres@{}/postgres", database.address());
    let instance = Instance::start_with(&database, &url, configure).await;
    let probes = async || [instance.get("/ready").await.status, instance.get("/live").await.status];
    assert_eq!(probes().await, [200, 200]);

    let locks = fencelock::connect(&url).await.unwrap();
    let other = locks.lock("orders/1").await.unwrap();
    assert_eq!(instance.add(1, 1).await.status, 423);
    other.release().await.unwrap();
    assert_eq!(instance.add(1, 1).await.status, 200);
    let next_token = locks.lock("orders/1").await.unwrap().token();

    let set_max_memory = async |bytes| {
        assert!(Probe::new(format!("CONFIG SET maxmemory {bytes}\r\n"), "+OK").succeeds(server.address()).await);
    };
    set_max_memory(1).await;
    assert_eq!(probes().await, [503, 200]);
    assert_eq!(instance.add(1, 1).await.status, 503);
    set_max_memory(0).await;
    assert_eq!(probes().await, [200, 200]);

    instance.terminate();
    assert!(instance.output_at_exit().await.contains("not ready"));

    let requests = collector.spans("request", "url.path", "/orders/1/items/1");
    let acquires = collector.spans("lock.acquire", "lock.name", "orders/1");
    assert_eq!((requests.len(), acquires.len()), (3, 3));
    for (index, outcome) in ["timeout", "acquired", "unavailable"].into_iter().enumerate() {
        let (request, acquire) = (&requests[index], &acquires[index]);
        assert_eq!((&acquire.trace_id, &acquire.parent_span_id), (&request.trace_id, &request.span_id));
        assert_eq!(attribute(acquire, "lock.outcome"), Some(StringValue(outcome.to_owned())));
        let is_error = acquire.status.as_ref().is_some_and(|status| status.code() == StatusCode::Error);
        assert_eq!(is_error, outcome == "unavailable");
    }
    let waited = Duration::from_nanos(acquires[0].end_time_unix_nano - acquires[0].start_time_unix_nano);
    assert!(waited >= Duration::from_millis(2900), "{waited:?}");
    let Some(IntValue(token)) = attribute(&acquires[1], "lock.token") else { panic!("{:?}", acquires[1]) };
    assert!(other.token().as_u64() < token as u64 && (token as u64) < next_token.as_u64());

    let [schema] = &collector.spans("lock.hold", "lock.name", "schema")[..] else { panic!("expected one span") };
    assert_eq!(attribute(schema, "lock.outcome"), Some(StringValue("released".to_owned())));
    assert!(matches!(attribute(schema, "lock.token"), Some(IntValue(_))));
}
