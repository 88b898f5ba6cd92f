//! TLS as it is deployed.
use lock_config::LockConfig;
use lock_core::ErrorKind;

use crate::support::deployment::Kind;
use crate::support::service::{Certificate, Security, Service, assert_failed, assert_ran};
use crate::support::{Locks, done};

pub(crate) async fn a_self_signed_certificate_is_trusted(kind: Kind) {
    for extensions in [&["subjectAltName=IP:127.0.0.1"][..], &[]] {
        let (certificate, other) =
            tokio::join!(Certificate::self_signed(extensions), Certificate::self_signed(extensions));
        let service = Service::with_tls(kind, &certificate).await;
        assert_ran(&service.run(&format!("?ca={}", certificate.path()), &[]).await);
        assert_failed(&service.run(&format!("?ca={}", other.path()), &[]).await, 77, "set ca= to that certificate");
    }
}

pub(crate) async fn the_name_can_be_overridden_or_ignored(kind: Kind) {
    let certificate = Certificate::self_signed(&["subjectAltName=DNS:db.test"]).await;
    let service = Service::with_tls(kind, &certificate).await;
    let ca = format!("?ca={}", certificate.path());
    assert_ran(&service.run(&format!("{ca}&tls_server_name=db.test"), &[]).await);
    assert_failed(&service.run(&ca, &[]).await, 77, "is valid for db.test, not for 127.0.0.1");
    assert_failed(&service.run(&format!("{ca}&tls_server_name=b.test"), &[]).await, 77, "not for b.test");
    assert_failed(&service.run(&format!("{ca}&tls_verify=true"), &[]).await, 77, "not for 127.0.0.1");

    assert_ran(&service.run("?tls_verify=false", &[]).await);
    let (finding, status) = Locks::at(service.url("?tls_verify=false")).diagnosis("tls").await;
    assert_eq!((finding["level"].as_str(), status), (Some("warning"), 1), "{finding}");
}

pub(crate) async fn ssl_cert_reqs_has_the_spellings_of_redis_py() {
    let certificate = Certificate::self_signed(&[]).await;
    let service = Service::with_tls(Kind::Redis, &certificate).await;
    for value in ["none", "CERT_NONE"] {
        assert_ran(&service.run(&format!("?ssl_cert_reqs={value}"), &[]).await);
    }
    let other = Certificate::self_signed(&[]).await;
    for value in ["required", "CERT_OPTIONAL"] {
        assert_failed(
            &service.run(&format!("?ssl_cert_reqs={value}&ca={}", other.path()), &[]).await,
            77,
            "TLS failed",
        );
    }
    assert_eq!(Locks::at(service.url("?ssl_cert_reqs=none")).diagnosis("tls").await.1, 1);
}

pub(crate) async fn errors_are_sentences(kind: Kind) {
    let (certificate, other) =
        tokio::join!(Certificate::for_names("IP:127.0.0.1"), Certificate::for_names("DNS:b.test"));
    let service = Service::start_with(kind, Security::MutualTls(&certificate), |setup| setup).await;
    let ca = format!("?ca={}", certificate.path());
    let identity = |of: &Certificate| format!("&cert={}&key={}", of.path(), of.key());
    assert_ran(&service.run(&(ca.clone() + &identity(&certificate)), &[]).await);
    for (options, status, message) in [
        (format!("?ca={}", other.path()), 77, "the server's certificate is not signed by a trusted authority"),
        (ca.clone(), 77, "client certificate"),
        (ca.clone() + &identity(&other), 77, "client certificate"),
        (format!("{ca}&cert={}&key={}", certificate.path(), other.key()), 78, "and its private key"),
        (format!("?ca={}", certificate.key()), 78, "invalid PEM file"),
    ] {
        let done = service.run(&options, &[]).await;
        assert_failed(&done, status, message);
        assert!(!done.stderr.contains("Error(") && !done.stderr.contains("BadCertificate"), "{done:?}");
    }
}

pub(crate) async fn a_plain_url_for_a_tls_port_gets_a_hint(kind: Kind) {
    let certificate = Certificate::self_signed(&[]).await;
    let service = Service::with_tls(kind, &certificate).await;
    let locks = Locks::at(service.url("").replace("s://", "://"));
    assert_failed(&done(&mut locks.run("a", &[], "true")).await, 69, "requires TLS");
}

pub(crate) async fn zookeeper_explains_what_its_client_cannot_do() {
    let certificate = Certificate::self_signed(&["subjectAltName=IP:127.0.0.1"]).await;
    let service = Service::with_tls(Kind::ZooKeeper, &certificate).await;
    assert_failed(&service.run(&format!("?ca={}", certificate.path()), &[]).await, 77, "reissue it with CA:FALSE");
    for option in ["?tls_verify=false", "?tls_server_name=db.test"] {
        assert_failed(&service.run(option, &[]).await, 78, "is not supported on ZooKeeper");
    }
}

pub(crate) async fn invalid_options_are_refused() {
    for (url, message) in [
        ("rediss://unused?ssl_cert_reqs=never", "expected none or required"),
        ("rediss://unused?ssl_cert_reqs=none&tls_verify=true", "keep one of them"),
        ("etcds://unused?tls_verify=no", "expected true or false"),
        ("etcds://unused?ssl_cert_reqs=none", "tls_verify"),
        ("etcds://unused?tls_server_name=a:1", "expected a DNS name or an IP address"),
        ("redis://unused?tls_verify=false", "requires a scheme with TLS"),
    ] {
        let error = LockConfig::from(url).builder().unwrap_err();
        assert!(error.kind() == ErrorKind::InvalidConfig && error.to_string().contains(message), "{url}: {error}");
    }
}
