use std::fs;
use std::sync::{Arc, Mutex};

use lock_core::ErrorKind::{Denied, Unavailable};
use lock_core::{Backend, Credentials, Error, Level};
use lock_lab::{MINIO_KEYS, USUAL_TTL, acquires, soon};
use lock_matrix::interceptor::{Request, response};
use serde_json::json;
use tokio::time::sleep;

use crate::job;
use crate::support::{
    SECOND, assert_fails, claim, documented_policy, failure, intercept, keys_for, remarks, server, with_provider,
};

pub(crate) async fn the_documented_policy_suffices_and_each_of_its_actions_is_needed() {
    let without = async |action| {
        let keys = keys_for(&documented_policy().replace(action, "GetBucketTagging")).await;
        with_provider(server().await, move || Ok(keys.clone()))
    };
    let backend = without("nothing").await;
    let mut claim = claim("policy");
    assert_eq!(remarks(backend.preflight(USUAL_TTL).await), []);
    acquires(&backend, &mut claim).await;
    assert_eq!(backend.raise_watermark(&claim.name, 7).await.unwrap(), 7);
    backend.clear_watermark(&claim.name).await.unwrap();
    assert_eq!(without("PutObject").await.list("policy", None).await.unwrap().items.len(), 1);
    for (action, text) in [("GetObject", "to read"), ("ListBucket", "to list"), ("PutObject", "to write")] {
        assert_fails(without(action).await.release(&claim).await, Denied, text);
    }
    assert_eq!(remarks(without("DeleteObject").await.preflight(USUAL_TTL).await), [(Level::Warning, "permissions")]);
}

/// Simulates the services that issue keys. Each returns the same fixed ones.
fn issue(keys: &Credentials, request: &Request) -> Option<String> {
    let id = keys.user.as_ref().unwrap();
    let secret = keys.password.expose();
    let token = keys.session_token.as_ref().unwrap().expose();
    let expiry = "2100-01-01T00:00:00Z";
    let json = json!({ "AccessKeyId": id, "SecretAccessKey": secret, "Token": token, "Expiration": expiry });
    let has_session = request.header("x-aws-ec2-metadata-token") == Some("session");
    let body = match request.head.split(' ').nth(1)? {
        path if path.starts_with("/shop") => return None,
        "/latest/api/token" => "session".into(),
        "/latest/meta-data/iam/security-credentials/" if has_session => "role".into(),
        "/latest/meta-data/iam/security-credentials/role" if has_session => json.to_string(),
        "/keys?v=1" if request.header("authorization") == Some("hunter2") => json.to_string(),
        path if path.contains("RoleArn=deploy&") && path.contains("WebIdentityToken=hunter2") => format!(
            "<Response><AssumeRoleWithWebIdentityResult><Credentials><AccessKeyId>{id}</AccessKeyId>\
             <SecretAccessKey>{secret}</SecretAccessKey><SessionToken>{token}</SessionToken>\
             <Expiration>{expiry}</Expiration></Credentials></AssumeRoleWithWebIdentityResult></Response>"
        ),
        path => return Some(response("403 X", &format!("<Code>AccessDenied</Code><Message>{path}</Message>"))),
    };
    Some(response("200 X", &body))
}

pub(crate) async fn the_environment_selects_the_service_that_issues_keys() {
    let keys = keys_for(documented_policy()).await;
    let variables = format!(
        "ACCESS_KEY_ID={} SECRET_ACCESS_KEY={} SESSION_TOKEN={}",
        keys.user.as_ref().unwrap(),
        keys.password.expose(),
        keys.session_token.as_ref().unwrap().expose()
    );
    let (address, log) = intercept(move |request| issue(&keys, request)).await;
    let directory = tempfile::tempdir().unwrap();
    fs::write(directory.path().join("token"), "hunter2\n").unwrap();
    let container = format!("CONTAINER_CREDENTIALS_FULL_URI=http://{address}/keys?v=1");
    let cases = [
        (&*variables, "done", 0),
        ("", "done", 3),
        ("EC2_METADATA_DISABLED=true", "no credentials", 0),
        ("WEB_IDENTITY_TOKEN_FILE=token ROLE_ARN=deploy", "done", 1),
        ("WEB_IDENTITY_TOKEN_FILE=token ROLE_ARN=other", "cannot assume the web identity's role", 1),
        ("WEB_IDENTITY_TOKEN_FILE=missing ROLE_ARN=deploy", "the web identity's token: cannot read", 0),
        (&format!("{container} CONTAINER_AUTHORIZATION_TOKEN_FILE=token"), "done", 1),
        (&format!("{container} CONTAINER_AUTHORIZATION_TOKEN=hunter2"), "done", 1),
        (&container, "no container credentials", 1),
    ];
    for (number, (variables, expected, requests)) in cases.into_iter().enumerate() {
        let mut job = job::command(address, &format!("issued-{number}"));
        for (name, value) in variables.split(' ').filter_map(|variable| variable.split_once('=')) {
            job.env(format!("AWS_{name}"), value);
        }
        let output = String::from_utf8(soon(job.current_dir(&directory).output()).await.unwrap().stdout).unwrap();
        assert!(output.contains(expected) && !output.contains("hunter2"), "{variables}: {output}");
        assert_eq!(
            log.lock().unwrap().drain(..).filter(|it| !it.head.contains(" /shop")).count(),
            requests,
            "{variables}"
        );
    }
}

pub(crate) async fn expired_keys_are_replaced_and_a_failing_provider_is_transient() {
    let (address, _) = intercept(|request| {
        let is_expired = request.grants() && request.header("x-amz-security-token").is_some();
        is_expired.then(|| failure("400 X", "ExpiredToken"))
    })
    .await;
    let current = Arc::new(Mutex::new(Ok(keys_for(documented_policy()).await)));
    let provided = Arc::clone(&current);
    let backend = with_provider(address, move || provided.lock().unwrap().clone());
    let replace = async |keys| {
        *current.lock().unwrap() = keys;
        // The result of a reload is reused for this long.
        sleep(SECOND).await;
    };
    assert_fails(backend.try_acquire(&claim("rotated")).await, Unavailable, "a rotation may be in progress");
    replace(Err(Error::new(Denied, "sealed"))).await;
    assert_fails(backend.try_acquire(&claim("rotated")).await, Unavailable, "sealed");
    // After a rejection, no request is sent for this long.
    sleep(SECOND).await;
    assert_eq!(backend.inspect(&claim("rotated").name).await.unwrap(), None);
    let (key_id, secret) = MINIO_KEYS;
    replace(Ok(Credentials::new(secret).with_user(key_id))).await;
    acquires(&backend, &mut claim("rotated")).await;
}
