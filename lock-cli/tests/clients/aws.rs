//! MinIO, behind a simulation of the services that issue keys. Only MinIO verifies signatures.
use std::net::SocketAddr;

use lock_lab::{MINIO_KEYS, Server, minio};
use lock_matrix::interceptor::{self, Log, Request, response};
use object_store::aws::{AwsAuthorizer, AwsCredential};
use object_store::client::HttpRequest;
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use serde_json::json;
use tokio::io::AsyncReadExt;
use tokio::time::Instant;

use super::home::Home;
use crate::support::Done;

pub(super) const EXPIRY: &str = "2100-01-01T00:00:00Z";

/// The role that the simulated STS grants to any key but `decoy`. MinIO handles all other roles.
pub(super) const CHAINED_ROLE: &str = "arn:aws:iam::123456789012:role/chained";

#[derive(Clone, Copy, PartialEq)]
pub(super) enum Client {
    Lockctl,
    AwsCli,
}

impl Client {
    /// Writes an object, after `setup` has run in the same shell. `setup` may set the `OPTIONS` of lockctl's URL.
    pub(super) async fn write(self, home: &Home, setup: &str) -> Done {
        let command = match self {
            Self::Lockctl => "lockctl run --url s3://shop/ci$OPTIONS job true",
            Self::AwsCli => "AWS_MAX_ATTEMPTS=2 aws s3api put-object --bucket shop --key object",
        };
        home.run(&format!("{setup}\n{command}")).await
    }
}

#[derive(Clone)]
pub(super) struct Keys {
    pub(super) id: String,
    secret: String,
    pub(super) token: String,
}

impl Keys {
    /// Returns the output of a `credential_process`, which a container's agent returns too.
    pub(super) fn json(&self, expiry: &str) -> String {
        let Self { id, secret, token } = self;
        let json = json!({
            "Version": 1, "AccessKeyId": id, "SecretAccessKey": secret, "SessionToken": token, "Token": token,
            "Expiration": expiry,
        });
        json.to_string()
    }

    /// Returns the settings of a profile with these keys.
    pub(super) fn in_profile(&self) -> String {
        let Self { id, secret, token } = self;
        format!("aws_access_key_id = {id}\naws_secret_access_key = {secret}\naws_session_token = {token}")
    }

    pub(super) fn variables(&self) -> String {
        let Self { id, secret, token } = self;
        format!("export AWS_ACCESS_KEY_ID={id} AWS_SECRET_ACCESS_KEY={secret} AWS_SESSION_TOKEN={token}")
    }

    fn xml(&self, action: &str) -> String {
        let Self { id, secret, token } = self;
        format!(
            "<Response><{action}Result><Credentials><AccessKeyId>{id}</AccessKeyId><SecretAccessKey>{secret}\
             </SecretAccessKey><SessionToken>{token}</SessionToken><Expiration>{EXPIRY}</Expiration></Credentials>\
             </{action}Result></Response>"
        )
    }
}

pub(super) struct Aws {
    _minio: Server,
    pub(super) address: SocketAddr,
    pub(super) log: Log,
    /// What the simulated services issue.
    pub(super) issued: Keys,
    /// What the container's agent issues. They are valid too.
    pub(super) container: Keys,
    /// Valid keys that may read the bucket, but not write.
    pub(super) reader: Keys,
}

impl Aws {
    pub(super) async fn start() -> Self {
        let minio = Server::start(minio).await.unwrap();
        let issued = temporary_keys(minio.address(), r#""s3:*""#).await;
        let container = temporary_keys(minio.address(), r#""s3:*""#).await;
        let reader = temporary_keys(minio.address(), r#""s3:GetObject","s3:ListBucket""#).await;
        let rule = {
            let issued = issued.clone();
            let container = container.clone();
            move |request: &mut Request| simulate(request, &issued, &container)
        };
        let (address, log) = interceptor::start(minio.address(), rule).await;
        Self { _minio: minio, address, log, issued, container, reader }
    }

    /// Returns the commands that direct all services here, and that make a container's role available.
    pub(super) fn variables(&self) -> String {
        let address = self.address;
        format!(
            "export AWS_ENDPOINT_URL=http://{address} AWS_DEFAULT_REGION=us-east-1 \
             AWS_CONTAINER_CREDENTIALS_FULL_URI=http://{address}/agent"
        )
    }

    /// Returns the key IDs and regions of the requests for objects since the last call.
    pub(super) fn signers(&self) -> Vec<(String, String)> {
        let requests = std::mem::take(&mut *self.log.lock().unwrap());
        let mut signers = Vec::from_iter(requests.iter().filter(|it| it.head.contains(" /shop")).filter_map(signer));
        signers.dedup();
        signers
    }
}

pub(super) fn root_variables() -> String {
    let (id, secret) = MINIO_KEYS;
    format!("export AWS_ACCESS_KEY_ID={id} AWS_SECRET_ACCESS_KEY={secret}")
}

/// Returns the key ID and the region of a signature.
pub(super) fn signer(request: &Request) -> Option<(String, String)> {
    let (_, credential) = request.header("authorization")?.split_once("Credential=")?;
    let mut scope = credential.split('/');
    let key_id = scope.next()?;
    let _date = scope.next()?;
    let region = scope.next()?;
    Some((key_id.to_owned(), region.to_owned()))
}

fn simulate(request: &Request, issued: &Keys, container: &Keys) -> Option<String> {
    let path = request.head.split(' ').nth(1)?;
    let has = |text: &str| path.contains(text) || request.body.contains(text);
    let body = if path == "/agent" {
        container.json(EXPIRY)
    } else if path == "/token" && has("\"refresh-s3cret\"") {
        json!({ "accessToken": "valid-s3cret", "expiresIn": 3600, "refreshToken": "next-s3cret" }).to_string()
    } else if path.starts_with("/federation/credentials") {
        if request.header("x-amz-sso_bearer_token") != Some("valid-s3cret") || !has("role_name=Deploy") {
            return Some(response("401 X", "{}"));
        }
        let Keys { id, secret, token } = issued;
        let keys = json!({
            "accessKeyId": id, "secretAccessKey": secret, "sessionToken": token, "expiration": 4_102_444_800_000_u64,
        });
        json!({ "roleCredentials": keys }).to_string()
    } else if has("WebIdentityToken=web-s3cret") && has("role%2Fweb") {
        issued.xml("AssumeRoleWithWebIdentity")
    } else if has("role%2Fchained") {
        let (id, _) = signer(request)?;
        if id == "decoy" || !has("ExternalId=outside") {
            return Some(response("403 X", "<ErrorResponse><Error><Code>AccessDenied</Code></Error></ErrorResponse>"));
        }
        issued.xml("AssumeRole")
    } else {
        return None;
    };
    Some(response("200 X", &body))
}

/// Returns keys that may perform only these `actions`, which are JSON strings.
async fn temporary_keys(minio: SocketAddr, actions: &str) -> Keys {
    let statement = format!(r#"{{"Effect":"Allow","Action":[{actions}],"Resource":["arn:aws:s3:::*"]}}"#);
    let policy = format!(r#"{{"Version":"2012-10-17","Statement":[{statement}]}}"#);
    let body =
        format!("Action=AssumeRole&Version=2011-06-15&Policy={}", utf8_percent_encode(&policy, NON_ALPHANUMERIC));
    let mut signed = HttpRequest::new(body.clone().into());
    *signed.method_mut() = "POST".parse().unwrap();
    *signed.uri_mut() = format!("http://{minio}/").parse().unwrap();
    signed.headers_mut().insert("content-type", "application/x-www-form-urlencoded".parse().unwrap());
    let (id, secret) = MINIO_KEYS;
    let root = AwsCredential { key_id: id.into(), secret_key: secret.into(), token: None };
    AwsAuthorizer::new(&root, "sts", "us-east-1").try_authorize(&mut signed, None).unwrap();
    let headers = signed.headers().iter().map(|(name, value)| format!("{name}: {}\r\n", value.to_str().unwrap()));
    let head =
        format!("POST / HTTP/1.1\r\nHost: {minio}\r\nContent-Length: {}\r\n{}", body.len(), String::from_iter(headers));
    let request = Request { head, body, started: Instant::now() };
    let mut text = String::new();
    request.forward(minio).await.unwrap().read_to_string(&mut text).await.unwrap();
    let field =
        |name: &str| text.split(&format!("<{name}>")).nth(1).expect(&text).split('<').next().unwrap().to_owned();
    Keys { id: field("AccessKeyId"), secret: field("SecretAccessKey"), token: field("SessionToken") }
}
