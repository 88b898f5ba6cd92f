//! The stored format of a pause, which the clients of a contended record make for one whose writes keep conflicting.
use std::time::Duration;

use fencelock::backend::record::{Key, Kind, Record, RecordBackend, Store};
use fencelock::{Clock, Lock, LockClient};
use serde_json::{Value, json};
use tokio::runtime::Handle;

use crate::store::Memory;

const REQUEST: &str = r#"{"format":1,"name":"a/.pause","nonce":"1","written":1700000000000000,"highest":0,
    "holders":[],"waiter":null,"request":{"id":7,"client":4711,"millis":600}}"#;

/// The next write of this record checks for a request.
const BUSY: &str = r#"{"format":1,"name":"a","nonce":"2","written":1700000000000000,"highest":0,
    "holders":[],"waiter":null,"traffic":{"writes":1000,"served":6}}"#;

const PAUSED: &str = r#"{"format":1,"name":"a","nonce":"3","written":1700000000000000,"highest":0,
    "holders":[],"waiter":null,"traffic":{"writes":0,"pause":{"id":7,"client":4711,"millis":600},"served":7}}"#;

fn key(name: &str) -> Key {
    Kind::Lock.key(&name.parse().unwrap())
}

async fn store_with(records: &[&str]) -> Memory {
    let store = Memory::new();
    for text in records {
        let record = Record::decode(text).unwrap();
        store.write(&Kind::Lock.key(&record.name), None, &record).await.unwrap().unwrap();
    }
    store
}

async fn stored(store: &Memory, name: &str) -> Value {
    let record = store.read(&key(name)).await.unwrap().stored.unwrap().record.unwrap();
    record.encode().parse().unwrap()
}

fn lock(store: &Memory) -> Lock {
    let backend = RecordBackend::<Memory>::new(store.clone());
    LockClient::builder(backend).clock(Clock::tokio()).on_runtime(Handle::current()).build().lock("a")
}

#[tokio::test(start_paused = true)]
async fn a_client_whose_writes_conflict_stores_a_request() {
    let mut store = Memory::new();
    store.contended = Some(key("a"));
    lock(&store).try_acquire().await.unwrap_err();
    let record = stored(&store, "a/.pause").await;
    assert!(["id", "client", "millis"].iter().all(|field| record["request"][field].is_u64()), "{record}");
    assert_eq!(record["holders"], json!([]));
}

#[tokio::test(start_paused = true)]
async fn a_stored_request_becomes_the_pause_of_its_lock() {
    let store = store_with(&[REQUEST, BUSY]).await;
    let _guard = lock(&store).acquire().await.unwrap();
    assert_eq!(stored(&store, "a").await["traffic"], PAUSED.parse::<Value>().unwrap()["traffic"]);
}

#[tokio::test(start_paused = true)]
async fn a_stored_pause_delays_a_write() {
    let store = store_with(&[PAUSED]).await;
    let started = tokio::time::Instant::now();
    let _guard = lock(&store).acquire().await.unwrap();
    assert!(started.elapsed() >= Duration::from_millis(600));
}
