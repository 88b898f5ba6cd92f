//! Tests that need a dedicated server.

use futures_util::{StreamExt, stream};
use lock_core::{ErrorKind, LockClient, Password, Secret, Tls};
use lock_lab::{Data, MINIO_KEYS, Probe, Server, minio, minio_url, seaweedfs, soon};
use lock_matrix::{Certificate, Deployment, Kind, Options};
use lock_s3::S3Backend;
use object_store::ObjectStoreExt;
use tokio::time::sleep;

use crate::common::{backend, config};
use crate::support::{SECOND, assert_fails, claim, objects, remarks};
use crate::{errors, records};

pub(crate) async fn the_servers_certificate_is_checked_and_its_region_is_followed() {
    let certificate = Certificate::signed();
    let environment = &[("MINIO_SITE_REGION", "eu-west-1")];
    let options = Options { tls: Some(&certificate), environment, ..Options::default() };
    let service = Deployment::start_with(Kind::S3, options).await.unwrap();
    let try_lock = async |url: String| claim("a").try_out(&backend(&url)).await;
    try_lock(service.url() + "&region=eu-west-1").await.unwrap();
    try_lock(service.url() + "&region=eu-west-2").await.unwrap();
    assert_fails(try_lock(service.url_with("")).await, ErrorKind::Denied, "certificate");
}

pub(crate) async fn the_setters_replace_the_urls_tls_and_login() {
    let certificate = Certificate::signed();
    let service = Deployment::with_tls(Kind::S3, &certificate).await;
    let address = service.addresses()[0];
    let (key_id, secret) = MINIO_KEYS;
    let with_setters = |scheme: &str, tls: Tls| {
        let url = format!("s3://other:wrong@shop/ci?endpoint={scheme}://{address}&tls_verify=false");
        S3Backend::new(config(&url).with_tls(tls).with_login(key_id, Password::Given(Secret::new(secret))))
    };

    let trusting = with_setters("https", Tls::new().with_ca(certificate.ca()));
    claim("a").try_out(&trusting).await.unwrap();
    let without_ca = with_setters("https", Tls::new());
    assert_fails(claim("a").try_out(&without_ca).await, ErrorKind::Denied, "certificate");
    let plaintext = with_setters("http", Tls::new());
    assert_fails(claim("a").try_out(&plaintext).await, ErrorKind::InvalidConfig, "with_tls requires");
}

pub(crate) async fn more_than_a_page_of_locks_survives_a_restart_with_the_default_settings() {
    let server = Server::start(minio).await.unwrap();
    let locks = LockClient::new(backend(&minio_url(server.address(), "ci")));
    let guards = stream::iter(0..1100).map(|number| locks.lock(format!("n{number}")).acquire());
    let guards: Vec<_> = guards.buffer_unordered(8).map(Result::unwrap).collect().await;
    server.restart(Data::Kept).await.unwrap();
    sleep(SECOND * 45).await;
    assert_eq!(locks.list("").await.unwrap().len(), guards.len());
    assert_eq!(guards.iter().filter(|guard| !guard.is_held()).count(), 0);
}

pub(crate) async fn seaweedfs_passes_the_probe_keeps_names_apart_and_gets_no_new_bucket() {
    let (key_id, secret) = MINIO_KEYS;
    let identity = serde_json::json!({
        "name": "admin", "actions": ["Admin"],
        "credentials": [{ "accessKey": key_id, "secretKey": secret }],
    });
    let config = serde_json::json!({ "identities": [identity, { "name": "anonymous", "actions": ["Admin"] }] });
    let setup =
        |ports| [seaweedfs(ports).with_file("keys.json", config.to_string()).with_args(["-s3.config=keys.json"])];
    let [server] = Server::start_together(setup).await.unwrap();
    let url = minio_url(server.address(), "ci");
    errors::assert_missing(&url).await;
    assert!(Probe::new("PUT /shop HTTP/1.0\r\nContent-Length: 0\r\n\r\n", " 200 ").succeeds(server.address()).await);
    // The first write adds seven volumes. On a new server that takes 15 s, and blocks other writes.
    soon(objects(server.address()).put(&"ready".into(), "yes".into())).await.unwrap();
    lock_matrix::until(async || server.output().unwrap().contains("Registered Volume 7")).await;
    let findings = LockClient::new(backend(&url)).preflight().await.unwrap();
    assert_eq!(remarks(findings.clone()), [], "{findings:?}");
    records::assert_distinct_names(&url).await;
}
