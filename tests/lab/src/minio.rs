use std::net::SocketAddr;

use crate::{Port, Probe, Program, Setup};

/// MinIO, an S3 server. Its package is on conda-forge.
pub const MINIO: Program = Program { name: "minio", package: "minio-server" };

/// The access key ID and the secret access key of the administrator of [`minio()`].
pub const MINIO_KEYS: (&str, &str) = ("administrator", "secret-of-the-lab");

/// Returns the setup for an S3 server with one drive and the empty bucket `shop`. It does not check for updates.
pub fn minio(port: Port) -> Setup {
    let address = format!("--address={}", port.address());
    let (access_key, secret_key) = MINIO_KEYS;
    Setup::new(MINIO, port)
        .with_args(["server", &address, "--certs-dir=certs", "data"])
        .with_env("MINIO_ROOT_USER", access_key)
        .with_env("MINIO_ROOT_PASSWORD", secret_key)
        .with_env("MINIO_BROWSER", "off")
        .with_env("MINIO_UPDATE", "off")
        // MinIO treats the directory `shop` as a bucket. It does not treat a plain file as an object, so the bucket is
        // empty despite `.keep`.
        .with_file("data/shop/.keep", "")
        .with_probe(Probe::new("GET /minio/health/cluster HTTP/1.0\r\nHost: localhost\r\n\r\n", "200 OK"))
}

/// Returns the administrator's lock URL for `prefix` in the bucket of [`minio()`]. The client reaches the server at
/// `address`.
pub fn minio_url(address: SocketAddr, prefix: &str) -> String {
    let (access_key, secret_key) = MINIO_KEYS;
    format!("s3://{access_key}:{secret_key}@shop/{prefix}?endpoint=http://{address}")
}
