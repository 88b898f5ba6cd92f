//! One MinIO for most tests, with a prefix for each.
use std::net::SocketAddr;
use std::time::Duration;

use http_body_util::BodyExt;
use lock_core::{Claim, Credentials, CredentialsProvider, Finding, Level, LockUrl, Result};
use lock_lab::{MINIO_KEYS, Server, minio};
pub(crate) use lock_matrix::assert_fails;
use lock_matrix::interceptor::{self, Log, Request};
use lock_net::http::Pool;
use lock_s3::{S3Backend, S3Config};
use object_store::aws::{AmazonS3, AwsAuthorizer, AwsCredential};
use tokio::sync::Mutex;

use crate::common::client_builder;

pub(crate) const SECOND: Duration = Duration::from_secs(1);

static SERVER: Mutex<Option<Server>> = Mutex::const_new(None);

pub(crate) fn stop_server() {
    SERVER.blocking_lock().take();
}

pub(crate) async fn server() -> SocketAddr {
    let mut shared = SERVER.lock().await;
    if shared.is_none() {
        let key = format!("locks:{}=", "A".repeat(43));
        *shared = Some(Server::start(|port| minio(port).with_env("MINIO_KMS_SECRET_KEY", &key)).await.unwrap());
    }
    shared.as_ref().unwrap().address()
}

pub(crate) fn objects(address: SocketAddr) -> AmazonS3 {
    client_builder(address).build().unwrap()
}

/// Sends a request as the administrator, and returns the response's body. A POST goes to the token service.
pub(crate) async fn admin(method: &str, path: &str, header: (&str, &str), body: &str) -> String {
    let origin = format!("http://{}", server().await);
    let (name, value) = header;
    let request = hyper::Request::builder().method(method).uri(format!("{origin}{path}")).header(name, value);
    let mut request = request.body(body.to_owned().into()).unwrap();

    let (key_id, secret) = MINIO_KEYS;
    let keys = AwsCredential { key_id: key_id.into(), secret_key: secret.into(), token: None };
    let service = if method == "POST" { "sts" } else { "s3" };
    AwsAuthorizer::new(&keys, service, "us-east-1").try_authorize(&mut request, None).unwrap();

    let body = request.body_mut().collect().await.unwrap().to_bytes();
    let pool = Pool::new(origin.parse().unwrap(), None, Default::default());
    let response = pool.send(&request.map(|_| body)).await.unwrap();
    assert!(response.status().is_success(), "{response:?}");
    String::from_utf8_lossy(response.body()).into_owned()
}

pub(crate) fn documented_policy() -> &'static str {
    let (_, permissions) = include_str!("../../manual.md").split_once("## Permissions").unwrap();
    permissions.split("```").nth(1).unwrap().strip_prefix("json\n").unwrap()
}

/// Returns keys with a session token, which have only the permissions of `policy`.
pub(crate) async fn keys_for(policy: &str) -> Credentials {
    let policy = String::from_iter(url::form_urlencoded::byte_serialize(policy.as_bytes()));
    let form = format!("Action=AssumeRole&Version=2011-06-15&Policy={policy}");
    let response = admin("POST", "/", ("content-type", "application/x-www-form-urlencoded"), &form).await;
    let field = |name: &str| response.split(&format!("<{name}>")).nth(1).unwrap().split('<').next().unwrap();
    Credentials::new(field("SecretAccessKey")).with_user(field("AccessKeyId")).with_session_token(field("SessionToken"))
}

pub(crate) fn with_provider(
    address: SocketAddr,
    keys: impl Fn() -> Result<Credentials> + Send + Sync + 'static,
) -> S3Backend {
    let url: LockUrl = format!("s3://shop/ci?endpoint=http://{address}").parse().unwrap();
    let provider = CredentialsProvider::new(move || std::future::ready(keys()));
    S3Backend::new(S3Config::from_url(&url.with_credentials(provider)).unwrap())
}

pub(crate) fn claim(name: &str) -> Claim {
    Claim::new(name.parse().unwrap(), SECOND * 300)
}

/// Returns the checks whose result is not good.
pub(crate) fn remarks(findings: Vec<Finding>) -> Vec<(Level, &'static str)> {
    findings.iter().filter(|finding| finding.level > Level::Good).map(|it| (it.level, it.check)).collect()
}

pub(crate) fn failure(head: &str, code: &str) -> String {
    interceptor::response(head, &format!("<Error><Code>{code}</Code></Error>"))
}

/// Returns an address whose requests go to MinIO unless `rule` returns a response.
pub(crate) async fn intercept(mut rule: impl FnMut(&Request) -> Option<String> + Send + 'static) -> (SocketAddr, Log) {
    interceptor::start(server().await, move |request| rule(request)).await
}
