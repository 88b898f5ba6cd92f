//! The objects of the S3 backend as entries, with a separate copy of the released rule for their padding.
use std::collections::BTreeMap;
use std::net::SocketAddr;

use futures_util::TryStreamExt;
use lock_lab::MINIO_KEYS;
use object_store::aws::{AmazonS3, AmazonS3Builder};
use object_store::{ObjectStore, ObjectStoreExt};

pub(crate) async fn load(address: SocketAddr, entries: &BTreeMap<String, String>) {
    let bucket = bucket(address);
    for (key, record) in entries {
        bucket.put(&key.as_str().into(), padded(record).into()).await.unwrap();
    }
}

/// Reads all objects, and verifies and strips their padding.
pub(crate) async fn dump(address: SocketAddr) -> BTreeMap<String, String> {
    let bucket = bucket(address);
    let mut entries = BTreeMap::new();
    for object in bucket.list(None).try_collect::<Vec<_>>().await.unwrap() {
        // The preflight check of a waiter that is just starting.
        if object.location.as_ref().contains(".fence-probe-") {
            continue;
        }
        let content = bucket.get(&object.location).await.unwrap().bytes().await.unwrap();
        let record = str::from_utf8(&content).unwrap().trim_end();
        assert_eq!(content, padded(record));
        entries.insert(object.location.to_string(), record.to_owned());
    }
    entries
}

/// A listing recognizes a free lock by its size.
fn padded(record: &str) -> String {
    let size: usize = if record.contains(r#""holders":[]"#) { 512 } else { 513 };
    record.to_owned() + &" ".repeat(size.saturating_sub(record.len()))
}

fn bucket(address: SocketAddr) -> AmazonS3 {
    let (id, secret) = MINIO_KEYS;
    AmazonS3Builder::new()
        .with_endpoint(format!("http://{address}"))
        .with_allow_http(true)
        .with_bucket_name("shop")
        .with_access_key_id(id)
        .with_secret_access_key(secret)
        .build()
        .unwrap()
}
