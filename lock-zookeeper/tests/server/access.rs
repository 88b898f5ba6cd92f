//! Authentication, ACLs and TLS.
use std::net::SocketAddr;
use std::path::Path;

use lock_core::{Backend, ErrorKind, Extension};
use lock_lab::{
    Port, Relay, Server, USUAL_TTL, acquires, is_refused, refusal, wait_for_tls, write_certificates, zookeeper,
};

use crate::support::{Ensemble, backend, claim, from_url};

/// Field case A15.
pub(crate) async fn clients_with_the_same_credentials_share_locks() {
    let ensemble = Ensemble::start().await;
    let address = ensemble.servers[0].address();
    let (ours, mut held) = (from_url(&format!("zookeeper://app:s3cret%2F%40@{address}/ours")), claim("a"));
    assert!(refusal(ours.preflight(USUAL_TTL).await).is_none());
    acquires(&ours, &mut held).await;
    let file = ensemble.servers[0].directory().join("password");
    std::fs::write(&file, "s3cret/@\n").unwrap();
    is_refused(&from_url(&format!("zookeeper://app@{address}/ours?password_file={}", file.display())), &mut claim("a"))
        .await;
    for login in ["", "nobody:hunter3@", "app:hunter3@"] {
        let theirs = from_url(&format!("zookeeper://{login}{address}/ours"));
        for error in
            [theirs.try_acquire(&claim("a")).await.unwrap_err(), refusal(theirs.preflight(USUAL_TTL).await).unwrap()]
        {
            assert_eq!(error.kind(), ErrorKind::Denied, "{login}: {error}");
            assert!(error.to_string().contains("grant the user all ACL permissions"), "{error}");
            assert!(!format!("{error:?}").contains("hunter"), "{error:?}");
        }
    }
    ours.release(&held).await.unwrap();

    // Identities that share an open root have their own watermarks, whichever comes first.
    for login in ["", "one:hunter3@", "two:hunter3@"] {
        let name = claim(&format!("job of {login}")).name;
        assert_eq!(from_url(&format!("zookeeper://{login}{address}/open")).raise_watermark(&name, 7).await.unwrap(), 7);
    }
}

/// Starts a server that requires SASL, with the users `app` and `other`.
async fn sasl_server(app_password: &str, data: &str) -> Server {
    let module = "org.apache.zookeeper.server.auth.DigestLoginModule";
    let users = format!(r#"Server {{ {module} required user_app="{app_password}" user_other="hunter3"; }};"#);
    let lines = format!(
        "authProvider.1=org.apache.zookeeper.server.auth.SASLAuthenticationProvider\n\
         sessionRequireClientSASLAuth=true\ndataDir={data}\n"
    );
    let server = Server::start_together(|[client, peer, election]| {
        zookeeper([client], [peer], [election]).map(|setup| {
            setup
                .with_file("zoo.cfg", &lines)
                .with_file("jaas.conf", &users)
                .with_env("JVMFLAGS", "-Djava.security.auth.login.config=jaas.conf")
        })
    });
    let [server] = server.await.unwrap();
    server
}

pub(crate) async fn a_holder_survives_a_rotation_of_its_sasl_password() {
    let old = sasl_server("old", "data").await;
    let relay = Relay::to(old.address()).await.unwrap();
    let file = old.directory().join("password");
    std::fs::write(&file, "old").unwrap();
    let backend =
        from_url(&format!("zookeeper://app@{}?sasl=digest-md5&password_file={}", relay.address(), file.display()));
    let mut held = claim("a");
    acquires(&backend, &mut held).await;
    old.kill().unwrap();
    let new = sasl_server("new", old.directory().join("data").to_str().unwrap()).await;
    relay.point_to(new.address());
    // The file lags behind the server.
    assert_eq!(backend.extend(&held).await.unwrap_err().kind(), ErrorKind::Unavailable);
    std::fs::write(&file, "new").unwrap();
    assert_ne!(backend.extend(&held).await.unwrap(), Extension::Lost);
}

pub(crate) async fn sasl_digest_md5_authenticates_on_every_connection() {
    let server = sasl_server("s3cret/@", "data").await;
    let relay = Relay::to(server.address()).await.unwrap();
    let connect = |login: &str, options: &str| from_url(&format!("zookeeper://{login}@{}{options}", relay.address()));
    let ours = connect("app:s3cret%2F%40", "?sasl=digest-md5");
    assert!(refusal(ours.preflight(USUAL_TTL).await).is_none());
    let mut held = claim("a");
    acquires(&ours, &mut held).await;
    for _ in 0..20 {
        relay.reset();
        assert_ne!(ours.extend(&held).await.unwrap(), Extension::Lost);
    }
    assert!(!format!("{ours:?}").contains("s3cret"));
    is_refused(&connect("app:s3cret%2F%40", "?sasl=DIGEST-MD5"), &mut claim("a")).await;
    for login in ["app:hunter%C3%A4", "j%C3%BCrgen:hunter3", "a%22b:hunter3"] {
        let error = connect(login, "?sasl=digest-md5").try_acquire(&claim("a")).await.unwrap_err();
        assert!(error.kind() == ErrorKind::InvalidConfig && !error.to_string().contains("hunter"), "{error}");
    }
    for (login, options, cause) in [
        ("app:hunter3", "?sasl=digest-md5", "authentication failed"),
        ("other:hunter3", "?sasl=digest-md5", "not authorized"),
        ("other:hunter3", "", "sasl=digest-md5"),
    ] {
        let error = connect(login, options).try_acquire(&claim("a")).await.unwrap_err();
        assert_eq!(error.kind(), ErrorKind::Denied, "{login}{options}: {error}");
        assert!(error.to_string().contains(cause) && !format!("{error:?}").contains("hunter"), "{error:?}");
    }
}

/// Starts a server that requires a client certificate from `files`, and offers SASL. Also returns its TLS address.
async fn tls_server(files: &Path) -> (Server, SocketAddr) {
    let read = |file: &str| std::fs::read_to_string(files.join(file)).unwrap();
    let users = r#"Server { org.apache.zookeeper.server.auth.DigestLoginModule required user_app="s3cret"; };"#;
    let secure = Port::reserve().unwrap();
    let lines = format!(
        "serverCnxnFactory=org.apache.zookeeper.server.NettyServerCnxnFactory\nsecureClientPort={}\n\
         secureClientPortAddress=127.0.0.1\nssl.keyStore.location=store.pem\nssl.trustStore.location=ca.pem\n\
         authProvider.1=org.apache.zookeeper.server.auth.SASLAuthenticationProvider\n",
        secure.number()
    );
    let server = Server::start_together(|[client, peer, election]| {
        zookeeper([client], [peer], [election]).map(|setup| {
            setup
                .with_port(secure.clone())
                .with_file("zoo.cfg", lines.as_str())
                .with_file("store.pem", read("key.pem") + &read("cert.pem"))
                .with_file("ca.pem", read("ca.pem"))
                .with_file("jaas.conf", users)
                .with_env("JVMFLAGS", "-Djava.security.auth.login.config=jaas.conf")
        })
    });
    let [server] = server.await.unwrap();
    wait_for_tls(secure.address()).await;
    (server, secure.address())
}

pub(crate) async fn with_tls_an_authenticated_session_survives_reconnects() {
    let files = tempfile::TempDir::new().unwrap();
    write_certificates(files.path()).unwrap();
    let (_server, address) = tls_server(files.path()).await;
    let relay = Relay::to(address).await.unwrap();
    let tls = format!("ca={0}/ca.pem&cert={0}/cert.pem&key={0}/key.pem", files.path().display());
    for options in ["/digest?", "/sasl?sasl=digest-md5&"] {
        let connect = |login: &str| from_url(&format!("zookeepers://{login}@{}{options}{tls}", relay.address()));
        let ours = connect("app:s3cret");
        let mut held = claim("a");
        acquires(&ours, &mut held).await;
        for _ in 0..3 {
            relay.reset();
            assert_ne!(ours.extend(&held).await.unwrap(), Extension::Lost, "{options}");
        }
        is_refused(&connect("app:s3cret"), &mut claim("a")).await;
    }
    // Only SASL rejects a password. In the digest scheme, the client certificate alone satisfies the ACL.
    let wrong = from_url(&format!("zookeepers://app:wrong@{}?sasl=digest-md5&{tls}", relay.address()));
    assert_eq!(wrong.try_acquire(&claim("a")).await.unwrap_err().kind(), ErrorKind::Denied);
}

pub(crate) async fn with_tls_a_revoked_server_certificate_is_rejected() {
    use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, DnType, IsCa, KeyPair, date_time_ymd};

    let mut params = CertificateParams::default();
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    params.distinguished_name.push(DnType::CommonName, "authority");
    let ca = CertifiedIssuer::self_signed(params, KeyPair::generate().unwrap()).unwrap();
    let key = KeyPair::generate().unwrap();
    let mut params = CertificateParams::new(["127.0.0.1".to_owned()]).unwrap();
    params.serial_number = Some(7.into());
    let revoking = |serial: u64| {
        let list = rcgen::CertificateRevocationListParams {
            this_update: date_time_ymd(2000, 1, 1),
            next_update: date_time_ymd(4000, 1, 1),
            crl_number: 1.into(),
            issuing_distribution_point: None,
            revoked_certs: vec![rcgen::RevokedCertParams {
                serial_number: serial.into(),
                revocation_time: date_time_ymd(2000, 1, 1),
                reason_code: None,
                invalidity_date: None,
            }],
            key_identifier_method: rcgen::KeyIdMethod::Sha256,
        };
        ca.pem() + &list.signed_by(&ca).unwrap().pem().unwrap()
    };
    let files = tempfile::TempDir::new().unwrap();
    for (file, text) in [
        ("ca.pem", ca.pem()),
        ("cert.pem", params.signed_by(&key, &ca).unwrap().pem()),
        ("key.pem", key.serialize_pem()),
        ("revoked.pem", revoking(7)),
        ("other.pem", revoking(8)),
    ] {
        std::fs::write(files.path().join(file), text).unwrap();
    }
    let (_server, address) = tls_server(files.path()).await;
    let trusting = |ca: &str| {
        from_url(&format!(
            "zookeepers://{address}?ca={0}/{ca}&cert={0}/cert.pem&key={0}/key.pem",
            files.path().display()
        ))
    };
    acquires(&trusting("other.pem"), &mut claim("a")).await;
    let error = trusting("revoked.pem").try_acquire(&claim("b")).await.unwrap_err();
    assert!(error.kind() == ErrorKind::Denied && error.to_string().contains("is revoked"), "{error}");
}

pub(crate) async fn with_tls_client_and_server_verify_each_other() {
    let files = tempfile::TempDir::new().unwrap();
    write_certificates(files.path()).unwrap();
    let (server, address) = tls_server(files.path()).await;
    let [ca, certificate, key] =
        ["ca.pem", "cert.pem", "key.pem"].map(|file| files.path().join(file).display().to_string());
    let (plain, mut ours) = (backend([server.address()]), claim("a"));
    let secure = from_url(&format!("zookeepers://{address}?ca={ca}&cert={certificate}&key={key}"));
    acquires(&secure, &mut ours).await;
    is_refused(&plain, &mut claim("a")).await;
    // A server without a trusted certificate, a client without one, and files that contain none.
    for (options, kind) in [
        (format!("cert={certificate}&key={key}"), ErrorKind::Denied),
        (format!("ca={ca}"), ErrorKind::Denied),
        ("ca=/no/such".to_owned(), ErrorKind::InvalidConfig),
    ] {
        let error = from_url(&format!("zookeepers://{address}?{options}")).inspect(&ours.name).await.unwrap_err();
        assert_eq!(error.kind(), kind, "{options}: {error}");
    }
}
