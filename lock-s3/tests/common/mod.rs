use std::net::SocketAddr;

use lock_lab::MINIO_KEYS;
use lock_s3::{S3Backend, S3Config};
use object_store::aws::AmazonS3Builder;

#[allow(dead_code, reason = "the conformance suite needs the store")]
pub(crate) fn backend(url: &str) -> S3Backend {
    S3Backend::new(config(url))
}

pub(crate) fn config(url: &str) -> S3Config {
    assert!(url.contains("@") && url.contains("://127.0.0.1:"), "a test needs keys and a loopback endpoint");
    S3Config::from_url(&url.parse().unwrap()).unwrap()
}

/// Configures the administrator's client for the bucket, as an application would.
pub(crate) fn client_builder(address: SocketAddr) -> AmazonS3Builder {
    let builder = AmazonS3Builder::new().with_endpoint(format!("http://{address}")).with_allow_http(true);
    let (key_id, secret) = MINIO_KEYS;
    builder.with_bucket_name("shop").with_access_key_id(key_id).with_secret_access_key(secret)
}
