//! URLs and configuration fields.
use fencelock::LockConfig;
use serde_json::{Value, json};

/// A builder opens no connection and no file.
fn assert_accepted(config: Value) {
    let builder = serde_json::from_value::<LockConfig>(config.clone()).unwrap().builder();
    assert!(builder.is_ok(), "{config}: {builder:?}");
}

#[test]
fn every_scheme_and_option_is_accepted() {
    for url in [
        "redis://host?db=1&protocol=resp2&op_timeout=2s&connect_timeout=20s",
        "redis://host?replicas=1&replica_timeout=200ms&protocol=3",
        "valkey://host?proxy=true",
        "valkeys://host?tls_server_name=name",
        "rediss://host?tls_verify=false",
        "rediss://host?ssl_cert_reqs=none",
        "redis+sentinel://app:secret@a,b:26380/main/2?sentinel_username=name&sentinel_password=secret",
        "rediss+sentinel://a/main?sentinel_password_file=/secret&ca=/ca.pem&replicas=2",
        "valkey+sentinel://a/main",
        "valkeys+sentinel://a/main",
        "redis+cluster://app:secret@a,b:7001?prefix=app:&replicas=1",
        "rediss+cluster://a?ca=/ca.pem",
        "valkey+cluster://a",
        "valkeys+cluster://a",
        "redlocks://a,b,c?db=1&protocol=resp2&tls_server_name=name&op_timeout=2s&connect_timeout=20s",
        "etcds://a?tls_server_name=name&op_timeout=2s&connect_timeout=20s",
        "etcds://a?tls_verify=false",
        "zk://app:secret@a?sasl=digest-md5&op_timeout=2s&connect_timeout=20s",
        "postgres://app:secret@a,b:5433/shop?schema=locks&notify=false&op_timeout=2s&connect_timeout=0",
        "postgresql://app@a/shop?pgbouncer=true&password_file=/secret&application_name=name",
        "postgres://?host=/run/postgresql&port=5433&dbname=shop&user=app&password=secret",
        "postgres://app@a/shop?sslmode=verify-full&sslrootcert=/ca.pem&sslcert=/cert.pem&sslkey=/key.pem",
        "postgres://app@a/shop?ca=/ca.pem&cert=/cert.pem&key=/key.pem&tls_server_name=name",
        "postgres://app@a/shop?sslmode=require&channel_binding=require&sslnegotiation=direct",
        "postgres://app@a/shop?ssl=true&fallback_application_name=name&options=-c%20work_mem%3D1MB",
        "postgres://app@a/shop?sslrootcert=system&target_session_attrs=primary&gssencmode=disable",
        "postgres://app@a/shop?tls_verify=false&connection_limit=5&pool_timeout=2&keepalives=1&TimeZone=UTC",
    ] {
        assert_accepted(json!(url));
    }
}

#[test]
fn every_field_and_requirement_is_accepted() {
    assert_accepted(json!({ "url": "redis://a", "migrate_to": "etcd://b", "connect_timeout": "20S", "ttl": 30 }));
    let require = "fencing:durable-clock-assisted,mode:exclusive,mode:shared";
    assert_accepted(json!({ "url": "postgres://app@a/shop", "require": require }));
}
