//! URLs and configuration fields.
use std::time::Duration;

use lock_config::LockConfig;
use lock_core::{ErrorKind, Lock, LockClient, LockGuard, Result};
use serde_json::json;

#[test]
fn every_scheme_and_option_is_accepted() {
    for url in [
        "memory:",
        "file:/var/lib/locks?shared=true",
        "redis://app:secret@host:6380/2?prefix=app:&eviction=allowed",
        "rediss://app@host?ca=/ca.pem&cert=/cert.pem&key=/key.pem&password_file=/secret",
        "redis+unix:///run/redis.sock?db=1",
        "redlock://app:secret@a,b:6380,[::1]/2?drift=0.02&prefix=app:&eviction=allowed",
        "redlocks://app@a,b,c?ca=/ca.pem&cert=/cert.pem&key=/key.pem&password_file=/secret",
        "etcd://app:secret@a,b:2380/app",
        "etcds://app@a?prefix=app-&ca=/ca.pem&cert=/cert.pem&key=/key.pem&password_file=/secret",
        "zookeeper://app:secret@a,b:2182/app/locks?acl=open",
        "zookeepers://app@a?acl=digest&ca=/ca.pem&cert=/cert.pem&key=/key.pem&password_file=/secret",
    ] {
        // A builder opens no connection and no file.
        let builder = LockConfig::from(url).builder();
        assert!(builder.is_ok(), "{url}: {builder:?}");
    }
}

#[test]
fn every_requirement_is_accepted() {
    for (url, require) in [
        ("etcd://app@a", "scope:process,scope:host,scope:network,order:none,order:fifo"),
        ("zookeeper://app@a", "fencing:durable,fencing:quorum,fencing:consensus"),
        ("redis://a", "fencing:best-effort,fencing:process,fencing:clock-assisted"),
    ] {
        let table = json!({ "url": url, "require": require, "password_file": "/secret" });
        let builder = serde_json::from_value::<LockConfig>(table).unwrap().builder();
        assert!(builder.is_ok(), "{require}: {builder:?}");
    }
}

#[tokio::test]
async fn the_fields_of_a_table_apply() -> Result<()> {
    let table = json!({
        "url": "memory:", "ttl": "90s", "wait": "0s", "op_timeout": "20s", "label": "import", "token_offset": 1000,
        "require": ["order:fifo"],
    });
    let config: LockConfig = serde_json::from_value(table).unwrap();
    let client: LockClient = config.connect().await?;
    let lock: Lock = client.lock("configured");
    let guard: LockGuard = lock.acquire().await?;
    assert_eq!(guard.ttl(), Duration::from_secs(90));
    assert!(guard.token().as_u64() > 1000);
    assert_eq!(lock.inspect().await?.unwrap().label.as_deref(), Some("import"));
    assert_eq!(lock.acquire().await.unwrap_err().kind(), ErrorKind::Timeout);
    Ok(())
}
