//! TLS as it is deployed.
use lock_config::LockConfig;
use lock_core::{Backend, ErrorKind, LockUrl, Result, Tls};
use lock_etcd::{EtcdBackend, EtcdConfig};
use lock_kubernetes::{KubernetesBackend, KubernetesConfig};
use lock_matrix::{Access, Certificate, Deployment, Kind, Options, assert_fails};
use lock_mysql::{MySqlBackend, MySqlConfig};
use lock_postgres::{PostgresBackend, PostgresConfig};
use lock_redis::{RedisBackend, RedisConfig};
use lock_redlock::{RedlockBackend, RedlockConfig};
use lock_s3::{S3Backend, S3Config};
use lock_zookeeper::{ZooKeeperBackend, ZooKeeperConfig};

use crate::support::service::{assert_failed, assert_ran, run_on};
use crate::support::{Locks, done};

pub(crate) async fn a_self_signed_certificate_is_trusted(kind: Kind) {
    for extensions in [&["subjectAltName=IP:127.0.0.1"][..], &[]] {
        let (certificate, other) =
            tokio::join!(Certificate::self_signed(extensions), Certificate::self_signed(extensions));
        let service = Deployment::with_tls(kind, &certificate).await;
        assert_ran(&run_on(&service, &format!("ca={}", certificate.path()), &[]).await);
        assert_failed(&run_on(&service, &format!("ca={}", other.path()), &[]).await, 77, "set ca= to that certificate");
    }
}

pub(crate) async fn the_name_can_be_overridden_or_ignored(kind: Kind) {
    let certificate = Certificate::self_signed(&["subjectAltName=DNS:db.test"]).await;
    let service = Deployment::with_tls(kind, &certificate).await;
    let ca = format!("ca={}", certificate.path());
    assert_ran(&run_on(&service, &format!("{ca}&tls_server_name=db.test"), &[]).await);
    assert_failed(&run_on(&service, &ca, &[]).await, 77, "is valid for db.test, not for 127.0.0.1");
    assert_failed(&run_on(&service, &format!("{ca}&tls_server_name=b.test"), &[]).await, 77, "not for b.test");
    assert_failed(&run_on(&service, &format!("{ca}&tls_verify=true"), &[]).await, 77, "not for 127.0.0.1");

    assert_ran(&run_on(&service, "tls_verify=false", &[]).await);
    let (finding, status) = Locks::at(service.url_with("tls_verify=false")).diagnosis("tls").await;
    assert_eq!((finding["level"].as_str(), status), (Some("warning"), 1), "{finding}");
}

pub(crate) async fn with_tls_keeps_the_urls_ca(kind: Kind) {
    let certificate = Certificate::signed();
    let other = Certificate::for_names("IP:127.0.0.1").await;
    let service = Deployment::with_tls(kind, &certificate).await;
    let inspect = async |ca: String, tls: Tls| {
        let url = service.url_with(&format!("ca={ca}")).parse()?;
        backend_with_tls(kind, &url, tls)?.inspect(&"a".parse()?).await
    };

    // The system's roots do not include the server's authority, so only the URL's file can make this succeed.
    assert_eq!(inspect(certificate.ca(), Tls::new()).await.unwrap(), None);
    assert_fails(inspect(other.ca(), Tls::new()).await, ErrorKind::Denied, "certificate");
    // The setter's own file replaces that of the URL.
    assert_eq!(inspect(other.ca(), Tls::new().with_ca(certificate.ca())).await.unwrap(), None);
    assert_fails(inspect(certificate.ca(), Tls::new().with_ca(other.ca())).await, ErrorKind::Denied, "certificate");
}

fn backend_with_tls(kind: Kind, url: &LockUrl, tls: Tls) -> Result<Box<dyn Backend>> {
    Ok(match kind {
        Kind::Redis => Box::new(RedisBackend::new(RedisConfig::from_url(url)?.with_tls(tls))),
        Kind::Redlock => Box::new(RedlockBackend::new(RedlockConfig::from_url(url)?.with_tls(tls))),
        Kind::Etcd => Box::new(EtcdBackend::new(EtcdConfig::from_url(url)?.with_tls(tls))),
        Kind::ZooKeeper => Box::new(ZooKeeperBackend::new(ZooKeeperConfig::from_url(url)?.with_tls(tls))),
        Kind::Postgres => Box::new(PostgresBackend::new(PostgresConfig::from_url(url)?.with_tls(tls))),
        Kind::MySql => Box::new(MySqlBackend::new(MySqlConfig::from_url(url)?.with_tls(tls))),
        Kind::Kubernetes => Box::new(KubernetesBackend::new(KubernetesConfig::from_url(url)?.with_tls(tls))),
        Kind::S3 => Box::new(S3Backend::new(S3Config::from_url(url)?.with_tls(tls))),
        _ => panic!("add the typed configuration of {kind:?}"),
    })
}

pub(crate) async fn ssl_cert_reqs_has_the_spellings_of_redis_py() {
    let certificate = Certificate::self_signed(&[]).await;
    let service = Deployment::with_tls(Kind::Redis, &certificate).await;
    for value in ["none", "CERT_NONE"] {
        assert_ran(&run_on(&service, &format!("ssl_cert_reqs={value}"), &[]).await);
    }
    let other = Certificate::self_signed(&[]).await;
    for value in ["required", "CERT_OPTIONAL"] {
        assert_failed(
            &run_on(&service, &format!("ssl_cert_reqs={value}&ca={}", other.path()), &[]).await,
            77,
            "TLS failed",
        );
    }
    let (_, doctor_status) = Locks::at(service.url_with("ssl_cert_reqs=none")).diagnosis("tls").await;
    assert_eq!(doctor_status, 1);
}

pub(crate) async fn errors_are_sentences(kind: Kind) {
    let certificate = Certificate::signed();
    let other = Certificate::for_names("DNS:b.test").await;
    let options = Options { tls: Some(&certificate), is_mutual: true, ..Options::relayed() };
    let mut service = Deployment::start_with(kind, options).await.unwrap();
    if kind == Kind::Kubernetes {
        // Its token would be enough.
        service.access.userinfo = Some(String::new());
    }
    let ca = format!("ca={}", certificate.ca());
    assert_ran(&run_on(&service, &format!("{ca}&{}", certificate.identity()), &[]).await);
    for (options, status, message) in [
        (format!("ca={}", other.path()), 77, "the server's certificate is not signed by a trusted authority"),
        (ca.clone(), 77, "client certificate"),
        (format!("{ca}&{}", other.identity()), 77, "client certificate"),
        (format!("{ca}&cert={}&key={}", certificate.path(), other.key()), 78, "and its private key"),
        (format!("ca={}", certificate.key()), 78, "invalid PEM file"),
        ("ca=/no/such".to_owned(), 78, "No such file"),
        (format!("tls_verify=true&{}", certificate.identity()), 77, "not signed by a trusted authority"),
    ] {
        let message = match (message, kind) {
            // These servers do not report the cause, and MinIO cannot require a certificate.
            ("client certificate", Kind::MySql) if options == ca => "Access denied",
            ("client certificate", Kind::Kubernetes) => "rejected the credentials",
            ("client certificate", Kind::S3) => continue,
            _ => message,
        };
        let done = run_on(&service, &options, &[]).await;
        assert_failed(&done, status, message);
        assert!(!done.stderr.contains("Error(") && !done.stderr.contains("BadCertificate"), "{done:?}");
    }
}

pub(crate) async fn a_plain_url_for_a_tls_port_gets_a_hint(kind: Kind) {
    let certificate = Certificate::self_signed(&[]).await;
    let service = Deployment::with_tls(kind, &certificate).await;
    let plain = service.url_for(Access { has_tls: false, options: String::new(), ..service.access.clone() });
    // An HTTP server responds with an error, where others only close the connection.
    let (url, status, hint) = match kind {
        Kind::Kubernetes => (format!("kubernetes://default?server=http://{}", service.access.hosts()), 78, "https://"),
        Kind::S3 => (plain, 78, "check its scheme"),
        _ => (plain, 69, "requires TLS"),
    };
    assert_failed(&done(&mut Locks::at(url).run("a", &[], "true")).await, status, hint);
}

pub(crate) async fn a_tls_url_for_a_plain_port_gets_a_hint(kind: Kind) {
    let service = Deployment::start(kind).await;
    let certificate = Certificate::signed();
    let options = format!("ca={}&connect_timeout=1s&op_timeout=1s", certificate.ca());
    let url = service.url_for(Access { has_tls: true, options, ..service.access.clone() });
    let failed = done(&mut Locks::at(url).run("a", &[], "true")).await;
    assert!(matches!(failed.status, Some(69 | 77)) && failed.stderr.contains("TLS"), "{failed:?}");
}

pub(crate) async fn zookeeper_explains_what_its_client_cannot_do() {
    let certificate = Certificate::self_signed(&["subjectAltName=IP:127.0.0.1"]).await;
    let service = Deployment::with_tls(Kind::ZooKeeper, &certificate).await;
    assert_failed(&run_on(&service, &format!("ca={}", certificate.path()), &[]).await, 77, "reissue it with CA:FALSE");
    for option in ["tls_verify=false", "tls_server_name=db.test"] {
        assert_failed(&run_on(&service, option, &[]).await, 78, "is not supported on ZooKeeper");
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
