use std::time::Duration;

use lock_core::Clock;
use lock_lab::{MINIO_KEYS, Port, Server, minio};
use lock_matrix::interceptor::{self, response};
use lock_matrix::{Certificate, Deployment, Kind, Options};
use serde_json::{Value, json};
use tokio::net::TcpListener;

use super::aws::{Aws, Client, root_variables, signer};
use super::home::Home;
use super::tunnel::Tunnel;
use crate::support::service::{assert_failed, assert_ran, forward};

const RUN: &str = "lockctl run --url s3://shop/ci job echo ran";

fn signed_region(request: &interceptor::Request) -> Option<String> {
    let (_key_id, region) = signer(request)?;
    Some(region)
}

pub(super) async fn the_region_and_a_checksum_are_corrected(client: Client) {
    let minio = Server::start(minio).await.unwrap();
    for (needs_region, needs_checksum) in [(false, false), (true, false), (false, true), (true, true)] {
        let (address, log) = interceptor::start(minio.address(), move |request| {
            if needs_region && signed_region(request)? != "eu-west-1" {
                let body = "<Error><Code>PermanentRedirect</Code></Error>";
                return Some(response("301 X\r\nx-amz-bucket-region: eu-west-1", body));
            }
            let body = "<Error><Code>InvalidRequest</Code><Message>Content-MD5 OR x-amz-checksum- HTTP header is \
                        required for Put Object requests with Object Lock parameters</Message></Error>";
            let lacks_checksum = request.method() == "PUT" && !request.head.contains("x-amz-checksum-");
            if needs_checksum && lacks_checksum { Some(response("400 X", body)) } else { None }
        })
        .await;
        let setup = format!("{} AWS_ENDPOINT_URL=http://{address} AWS_REGION=us-west-2", root_variables());
        let done = client.write(&Home::new(), &setup).await;
        assert_eq!(done.status, Some(0), "{done:?}");
        if client == Client::Lockctl {
            let log = log.lock().unwrap();
            let redirected =
                log.iter().filter(|request| needs_region && signed_region(request).unwrap() != "eu-west-1");
            assert_eq!(redirected.count(), usize::from(needs_region));
            // Some servers reject the header.
            assert_eq!(log.iter().any(|request| request.head.contains("x-amz-checksum-")), needs_checksum);
        }
    }
}

/// Returns MinIO with TLS, a proxy for it, and the commands that set its keys and its certificate.
async fn behind_proxy(certificate: &Certificate) -> (Deployment, Tunnel, String) {
    let minio = Deployment::with_tls(Kind::S3, certificate).await;
    let tunnel = Tunnel::to(minio.addresses()[0]).await;
    (minio, tunnel, format!("{} AWS_CA_BUNDLE={}", root_variables(), certificate.ca()))
}

pub(super) async fn a_proxy_leads_to_the_server(client: Client) {
    let certificate = Certificate::for_names("IP:127.0.0.1").await;
    let (_minio, tunnel, variables) = behind_proxy(&certificate).await;
    let closed = Port::reserve().unwrap();
    let url = tunnel.url();
    for (proxy, uses_proxy, works) in [
        (format!("HTTPS_PROXY={url}"), true, true),
        (format!("https_proxy={url} no_proxy=other,127.0.0.1:1"), true, true),
        (format!("HTTPS_PROXY={url} NO_PROXY=other,127.0.0.1"), false, false),
        (format!("HTTPS_PROXY={url} NO_PROXY=other no_proxy=127.0.0.1"), false, false),
        (format!("HTTP_PROXY={url}"), false, false),
        (format!("HTTPS_PROXY={}", url.replace("%40", "")), true, false),
    ] {
        let setup = format!("{variables} AWS_ENDPOINT_URL=https://{} {proxy}", closed.address());
        let done = client.write(&Home::new(), &setup).await;
        assert_eq!((tunnel.was_used(), done.status == Some(0)), (uses_proxy, works), "{proxy}: {done:?}");
        assert!(!done.stderr.contains("s3cret"), "{done:?}");
    }
}

pub(super) async fn the_ca_bundle_applies_to_an_https_proxy(client: Client) {
    let certificate = Certificate::for_names("IP:127.0.0.1").await;
    let (minio, _, variables) = behind_proxy(&certificate).await;
    let server = minio.addresses()[0];
    let write = async |proxy_certificate: &Certificate, more: &str| {
        let tunnel = Tunnel::with_tls(server, proxy_certificate.path(), proxy_certificate.key()).await;
        let proxy = format!("HTTPS_PROXY={} OPTIONS=?proxy=true", tunnel.url());
        let done =
            client.write(&Home::new(), &format!("{variables} AWS_ENDPOINT_URL=https://{server} {proxy}; {more}")).await;
        (done.status == Some(0), !tunnel.targets().is_empty())
    };
    let other = Certificate::for_names("IP:127.0.0.1").await;
    assert_eq!(write(&certificate, "").await, (true, true));
    assert_eq!(write(&other, "").await, (false, false));
    if client == Client::Lockctl {
        assert_eq!(
            write(&certificate, r#"OPTIONS="$OPTIONS&ca=$AWS_CA_BUNDLE"; unset AWS_CA_BUNDLE"#).await,
            (true, true)
        );
        assert_eq!(write(&other, &format!("export SSL_CERT_FILE={}", other.ca())).await, (true, true));
        assert_eq!(write(&other, r#"OPTIONS="$OPTIONS&tls_verify=false""#).await, (false, false));
    }
}

pub(super) async fn a_direct_connection_keeps_working_beside_a_proxy() {
    let certificate = Certificate::for_names("IP:127.0.0.1").await;
    let (minio, tunnel, variables) = behind_proxy(&certificate).await;
    let closed = Port::reserve().unwrap();
    let doctor = async |server, proxy: &str, options: &str| {
        let url = format!("s3://shop/ci?endpoint=https://{server}{options}");
        Home::new().run(&format!("{variables} HTTPS_PROXY={proxy}; lockctl doctor --url '{url}' >&2")).await
    };
    let server = minio.addresses()[0];
    let denying = format!("http://{}", tunnel.address);
    for proxy in [&format!("http://{}", closed.address()), &denying, "ftp://invalid"] {
        let done = doctor(server, proxy, "").await;
        assert!(done.status == Some(0) && !done.stderr.contains("proxy"), "{done:?}");
    }
    tunnel.was_used();
    assert_failed(&doctor(closed.address(), &tunnel.url(), "&proxy=false").await, 69, "refused");
    assert!(!tunnel.was_used());
    assert_failed(&doctor(closed.address(), &denying, "").await, 69, "requires a valid user and password (HTTP 407)");
    assert_failed(&doctor(server, &denying, "&proxy=true").await, 77, "(HTTP 407)");
    let done = doctor(server, &tunnel.url(), "&proxy=true").await;
    assert!(
        done.status == Some(0) && done.stderr.contains(&format!("through the proxy {}", tunnel.address)),
        "{done:?}"
    );
}

/// A second server stands in for a bucket policy that denies the proxy's address.
pub(super) async fn a_denial_through_the_proxy_leads_back_to_a_direct_connection() {
    let certificate = Certificate::for_names("IP:127.0.0.1").await;
    let (minio, _, variables) = behind_proxy(&certificate).await;
    let environment = &[("MINIO_ROOT_PASSWORD", "another secret")];
    let options = Options { tls: Some(&certificate), environment, ..Options::default() };
    let denying = Deployment::start_with(Kind::S3, options).await.unwrap();
    let tunnel = Tunnel::to(denying.addresses()[0]).await;
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let script = format!(
        "{variables} HTTPS_PROXY={} AWS_ENDPOINT_URL=https://{}; {RUN}",
        tunnel.url(),
        listener.local_addr().unwrap()
    );
    let server = minio.addresses()[0];
    tokio::spawn(async move {
        let _stuck = listener.accept().await.unwrap();
        forward(listener, server, Duration::ZERO).await;
    });
    assert_ran(&Home::new().run(&script).await);
    assert!(tunnel.was_used());
}

pub(super) async fn the_ca_bundle_of_the_profile_applies_to_any_keys(client: Client) {
    let certificate = Certificate::for_names("IP:127.0.0.1").await;
    let minio = Deployment::with_tls(Kind::S3, &certificate).await;
    let setup = format!("{} AWS_ENDPOINT_URL=https://{}", root_variables(), minio.addresses()[0]);
    let home = Home::new();
    home.write(".aws/config", format!("[default]\nca_bundle = {}", certificate.ca()));
    assert_eq!(client.write(&home, &setup).await.status, Some(0));
    if client == Client::Lockctl {
        // The system's certificates still count.
        let other = Certificate::signed();
        for bundle in [other.ca(), "/missing".into()] {
            home.write(".aws/config", format!("[default]\nca_bundle = {bundle}"));
            assert_ran(&home.run(&format!("{setup} SSL_CERT_FILE={}; {RUN}", certificate.ca())).await);
        }
    }
}

pub(super) async fn keys_in_variables_keep_their_server_and_warn_of_their_expiry() {
    let aws = Aws::start().await;
    let home = Home::new();
    let other = Port::reserve().unwrap();
    let (id, secret) = MINIO_KEYS;
    let config = format!(
        "[default]\nendpoint_url=http://{}\naws_access_key_id={id}\naws_secret_access_key={secret}",
        other.address()
    );
    home.write(".aws/config", config);
    let done = home.run(&format!("{}; {RUN}", aws.variables())).await;
    assert_ran(&done);
    assert!(done.stderr.contains("the profile \"default\" is not used"), "{done:?}");
    assert_eq!(aws.signers(), [(aws.container.id.clone(), "us-east-1".into())]);

    for (minutes, warning) in [(60, ""), (5, "the exported keys expire in 4m"), (0, "the exported keys have expired")] {
        let expiry = humantime::format_rfc3339_seconds(Clock::wall() + Duration::from_secs(60 * minutes));
        let expiry = expiry.to_string().replace('Z', "+00:00");
        let done = home
            .run(&format!("{}; {} AWS_CREDENTIAL_EXPIRATION={expiry}; {RUN}", aws.variables(), root_variables()))
            .await;
        assert_ran(&done);
        assert!(done.stderr.contains(warning) && done.stderr.is_empty() == warning.is_empty(), "{done:?}");
    }
}

pub(super) async fn the_manuals_lifecycle_rules_keep_the_others() {
    let minio = Server::start(minio).await.unwrap();
    let (_, section) = include_str!("../../../docs/backends/s3.md").split_once("**Versioning.**").unwrap();
    let script = section.split("```").nth(1).unwrap().strip_prefix("sh\n").unwrap();
    let home = Home::new();
    let run = async |address, script: &str| {
        home.run(&format!("{} AWS_ENDPOINT_URL=http://{address}\n{script}", root_variables())).await
    };
    let rules = async || {
        let done = run(minio.address(), "aws s3api get-bucket-lifecycle-configuration --bucket shop").await;
        done.stdout.parse::<Value>().unwrap()["Rules"].as_array().unwrap().clone()
    };
    assert_eq!(run(minio.address(), script).await.status, Some(0));
    let ours = rules().await;
    let prefixes = Vec::from_iter(ours.iter().map(|rule| rule["Filter"]["Prefix"].as_str().unwrap()));
    assert_eq!(prefixes, ["ci/locks/", "ci/watermarks/", "ci/.fence-probe-"]);

    let other =
        json!({ "ID": "logs", "Status": "Enabled", "Filter": { "Prefix": "logs/" }, "Expiration": { "Days": 7 } });
    let put = format!(
        "aws s3api put-bucket-lifecycle-configuration --bucket shop --lifecycle-configuration '{}'",
        json!({ "Rules": [other] })
    );
    assert_eq!(run(minio.address(), &put).await.status, Some(0));
    let denial = response("403 X", "<Error><Code>AccessDenied</Code></Error>");
    let deny_reads =
        move |request: &mut interceptor::Request| if request.method() == "GET" { Some(denial.clone()) } else { None };
    let (unreadable, _) = interceptor::start(minio.address(), deny_reads).await;
    assert_ne!(run(unreadable, script).await.status, Some(0));
    assert_eq!(rules().await, std::slice::from_ref(&other));
    for _ in 0..2 {
        assert_eq!(run(minio.address(), script).await.status, Some(0));
        assert_eq!(rules().await, [std::slice::from_ref(&other), &ours].concat());
    }
}
