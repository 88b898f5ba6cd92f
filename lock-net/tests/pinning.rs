//! A pinned certificate needs no chain, but still needs a current validity period. Every certificate needs its key.
#![cfg(test)]

use std::fs;
use std::process::Command;
use std::sync::Arc;

use lock_core::{Result, Tls};
use lock_net::{Stream, TlsLoader};
use rcgen::{BasicConstraints, CertificateParams, ExtendedKeyUsagePurpose, IsCa, KeyPair, date_time_ymd};
use rustls::ServerConfig;
use rustls::crypto::aws_lc_rs;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use rustls::version::{TLS12, TLS13};
use tempfile::NamedTempFile;
use tokio::net::TcpListener;
use tokio_rustls::TlsAcceptor;

fn file(text: &str) -> NamedTempFile {
    let file = NamedTempFile::new().unwrap();
    fs::write(&file, text).unwrap();
    file
}

/// Connects with each TLS version to a server that presents the pinned `certificate` and signs with `key`.
async fn connect(certificate: &str, key: &KeyPair) -> Vec<Result<Stream>> {
    let ca = file(certificate);
    connect_with(&Tls::new().with_ca(ca.path()), certificate, key).await
}

async fn connect_with(tls: &Tls, certificate: &str, key: &KeyPair) -> Vec<Result<Stream>> {
    let provider = Arc::new(aws_lc_rs::default_provider());
    let key = provider.key_provider.load_private_key(PrivateKeyDer::try_from(key.serialize_der()).unwrap()).unwrap();
    let chain = vec![CertificateDer::from_pem_slice(certificate.as_bytes()).unwrap()];
    let identity = Arc::new(SingleCertAndKey::from(CertifiedKey::new(chain, key)));
    let client = TlsLoader::default().load(Some(tls), "db.test").await.unwrap();
    let mut results = Vec::new();
    for version in [&TLS12, &TLS13] {
        let config = ServerConfig::builder_with_provider(Arc::clone(&provider)).with_protocol_versions(&[version]);
        let config = config.unwrap().with_no_client_auth().with_cert_resolver(identity.clone());
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let accept = async {
            let (socket, _) = listener.accept().await.unwrap();
            TlsAcceptor::from(Arc::new(config)).accept(socket).await
        };
        let connect = Stream::connect(listener.local_addr().unwrap(), client.as_ref());
        let (connected, _) = tokio::join!(connect, accept);
        results.push(connected);
    }
    results
}

fn authority(key: &KeyPair, from: i32, until: i32) -> String {
    let mut params = CertificateParams::new(["db.test".to_owned()]).unwrap();
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    params.not_before = date_time_ymd(from, 1, 1);
    params.not_after = date_time_ymd(until, 1, 1);
    // Longer than RFC 5280 allows.
    params.serial_number = Some(vec![1; 24].into());
    params.self_signed(key).unwrap().pem()
}

/// Before version 3.2, OpenSSL writes an X.509 version 1 certificate for this.
fn signed_request(key: &KeyPair) -> String {
    let key = file(&key.serialize_pem());
    let script = r#"openssl req -new -key "$0" -subj /CN=other | openssl x509 -req -signkey "$0""#;
    let output = Command::new("sh").args(["-c", script]).arg(key.path()).output().unwrap();
    assert!(output.status.success(), "{output:?}");
    String::from_utf8(output.stdout).unwrap()
}

#[tokio::test]
async fn the_server_must_have_the_key() {
    let key = KeyPair::generate().unwrap();
    for certificate in [authority(&key, 2000, 4000), signed_request(&key)] {
        let ca = file(&certificate);
        for tls in [Tls::new().with_ca(ca.path()), Tls::new().without_verification()] {
            for result in connect_with(&tls, &certificate, &key).await {
                assert!(result.is_ok(), "{result:?}");
            }
            for result in connect_with(&tls, &certificate, &KeyPair::generate().unwrap()).await {
                let error = result.unwrap_err();
                assert!(lock_net::is_tls_failure(&error) && error.to_string().contains("match the key"), "{error}");
            }
        }
    }
}

#[tokio::test]
async fn the_validity_period_applies() {
    let key = KeyPair::generate().unwrap();
    for (from, until, message) in [(2000, 2001, "has expired"), (3000, 4000, "is not valid yet")] {
        for result in connect(&authority(&key, from, until), &key).await {
            let error = result.unwrap_err();
            assert!(error.to_string().contains(message), "{error}");
        }
    }
}

#[tokio::test]
async fn a_client_certificate_cannot_serve() {
    let key = KeyPair::generate().unwrap();
    let mut params = CertificateParams::new(["db.test".to_owned()]).unwrap();
    params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ClientAuth];
    for result in connect(&params.self_signed(&key).unwrap().pem(), &key).await {
        let error = result.unwrap_err();
        assert!(error.to_string().contains("is not issued for server authentication"), "{error}");
    }
}
