//! CA bundles and other PEM files, as OpenSSL reads them.
use std::fs;

use lock_matrix::{Certificate, Deployment, Kind};
use tokio::process::Command;

use crate::support::service::{assert_failed, assert_ran, run_on};
use crate::support::{Locks, done};

const MALFORMED: &str = "(malformed, or BEGIN does not start a line)";
const REJECTED: &str = "(trust settings exclude server authentication)";

/// Runs `script` in the directory of `certificate`, and returns whether it succeeds. In the script, `bom` prints a byte
/// order mark, and `trust FILE OPTION...` prints a `TRUSTED CERTIFICATE`.
async fn shell(certificate: &Certificate, script: &str) -> bool {
    let functions = r#"bom() { printf '\357\273\277'; }; trust() { openssl x509 -trustout -in "$@"; }"#;
    let mut shell = Command::new("sh");
    shell.args(["-c", &format!("{functions}; {script}")]).current_dir(certificate.0.path());
    shell.output().await.unwrap().status.success()
}

/// Writes an unrelated certificate and the output of `script` to a file. Then checks that OpenSSL and lockctl both
/// trust the server, or that neither does and lockctl reports the `omission`.
async fn check(service: &Deployment, certificate: &Certificate, script: &str, omission: Option<&str>) {
    assert!(shell(certificate, &format!("{{ cat other.pem; {script}; }} >bundle")).await, "{script}");
    let verify = "openssl verify -purpose sslserver -CAfile bundle -untrusted cert.pem cert.pem";
    assert_eq!(shell(certificate, verify).await, omission.is_none(), "{script}");
    let done = run_on(service, &format!("ca={}/bundle", certificate.0.path().display()), &[]).await;
    match omission {
        None => assert_ran(&done),
        Some(omission) => assert_failed(&done, 77, omission),
    }
}

/// Returns a certificate for a server, beside the unrelated `other.pem` and `unwanted.pem`.
async fn certificate() -> Certificate {
    let certificate = Certificate::signed();
    for name in ["other.pem", "unwanted.pem"] {
        fs::copy(Certificate::self_signed(&[]).await.path(), certificate.0.path().join(name)).unwrap();
    }
    certificate
}

pub(crate) async fn a_certificate_is_read_or_reported(kind: Kind) {
    let certificate = certificate().await;
    let service = Deployment::with_tls(kind, &certificate).await;
    for (script, omission) in [
        ("bom; sed 's/CERTIFICATE/X509 &/; s/$/\t\r/' ca.pem", None),
        ("trust unwanted.pem -addreject serverAuth; trust ca.pem -addtrust serverAuth", None),
        ("trust ca.pem -addreject serverAuth", Some(REJECTED)),
        ("sed 's/^/ /' ca.pem", Some(MALFORMED)),
    ] {
        check(&service, &certificate, script, omission).await;
    }

    let identity = "{ trust cert.pem -addtrust clientAuth; bom; cat key.pem; } >both";
    assert!(shell(&certificate, identity).await);
    let options = "ca=DIR/ca.pem&cert=DIR/both&key=DIR/both";
    assert_ran(&run_on(&service, &options.replace("DIR", certificate.0.path().to_str().unwrap()), &[]).await);
}

pub(crate) async fn trust_settings_apply_as_in_openssl(kind: Kind) {
    let certificate = certificate().await;
    // Put an intermediate authority between the server and `ca.pem`.
    let request = "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes";
    let chain = format!(
        "{request} -subj /CN=middle -CA ca.pem -CAkey ca.key -keyout middle.key -out middle.pem && \
         {request} -subj /CN=server -CA middle.pem -CAkey middle.key -keyout key.pem -out cert.pem \
         -addext basicConstraints=CA:FALSE -addext subjectAltName=IP:127.0.0.1 && cat middle.pem >>cert.pem"
    );
    assert!(shell(&certificate, &chain).await);
    let service = Deployment::with_tls(kind, &certificate).await;
    for (script, omission) in [
        ("trust ca.pem -setalias name", None),
        ("trust ca.pem -addtrust clientAuth -addtrust anyExtendedKeyUsage", None),
        ("trust ca.pem -addtrust emailProtection", Some(REJECTED)),
        ("trust ca.pem -addtrust serverAuth -addreject anyExtendedKeyUsage", Some(REJECTED)),
        ("trust ca.pem; trust middle.pem -addreject serverAuth", Some(REJECTED)),
        ("trust ca.pem -addreject clientAuth; trust cert.pem -addreject serverAuth", None),
        ("cat ca.pem; trust ca.pem -addreject serverAuth", None),
        ("trust ca.pem -addreject serverAuth; cat ca.pem", Some(REJECTED)),
        ("trust ca.pem -addreject serverAuth; openssl x509 -trustout -in ca.pem -key ca.key -days 99", Some(REJECTED)),
        ("trust middle.pem -addreject serverAuth | sed '3s/^./!/'; trust ca.pem", Some(MALFORMED)),
        ("sed '1s/^/# /' ca.pem", Some(MALFORMED)),
        ("iconv -t UTF-16 ca.pem", Some(MALFORMED)),
    ] {
        check(&service, &certificate, script, omission).await;
    }
}

pub(crate) async fn the_systems_variables_name_bundles_with_limits() {
    let certificate = certificate().await;
    let service = Deployment::with_tls(Kind::Redis, &certificate).await;
    let files = "mkdir good large unlinked; { cat other.pem; bom; trust ca.pem; } >good/bundle; cp other.pem large; \
                 cp good/bundle unlinked; ln -s bundle good/$(openssl x509 -noout -hash -in ca.pem).0; \
                 truncate -s 100M good/unrelated large/unrelated";
    assert!(shell(&certificate, files).await);
    for (variable, path, status, message) in [
        ("SSL_CERT_FILE", "good/bundle", 0, ""),
        ("SSL_CERT_DIR", "missing:good", 0, ""),
        ("SSL_CERT_DIR", "unlinked", 77, "certificate"),
        ("SSL_CERT_FILE", "/dev/zero", 78, "the limit is 16 MiB"),
        ("SSL_CERT_DIR", "large", 77, "the limit is 64 MiB"),
    ] {
        let mut lockctl = Locks::at(service.url_with("tls_verify=true")).run("a", &[], "true");
        lockctl.current_dir(certificate.0.path()).env_remove("SSL_CERT_FILE").env_remove("SSL_CERT_DIR");
        assert_failed(&done(lockctl.env(variable, path)).await, status, message);
    }
}
