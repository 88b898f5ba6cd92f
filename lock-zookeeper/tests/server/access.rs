//! Authentication, ACLs and TLS.

use lock_core::{Backend, ErrorKind, Extension};
use lock_lab::{USUAL_TTL, acquires, is_refused, refusal};
use lock_matrix::{Certificate, Deployment, Kind, Options, PASSWORD};
use zookeeper_client::{Acls, CreateMode};

use crate::support::{Ensemble, claim, from_url};

/// Field case A15.
pub(crate) async fn clients_with_the_same_credentials_share_locks() {
    let ensemble = Ensemble::start().await;
    let address = ensemble.servers[0].address();
    let ours = from_url(&format!("zookeeper://app:s3cret%2F%40@{address}/ours"));
    let mut held = claim("a");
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

pub(crate) async fn a_user_who_may_not_create_locks_acquires_those_that_exist() {
    let ensemble = Ensemble::start().await;
    ensemble.plain.mkdir("/lock/prepared", &CreateMode::Persistent.with_acls(Acls::anyone_all())).await.unwrap();
    ensemble.plain.set_acl("/lock", &Acls::anyone_read(), None).await.unwrap();
    let client = ensemble.client();
    client.lock("prepared").acquire().await.unwrap().finish().await.unwrap();
    assert_eq!(client.lock("other").acquire().await.unwrap_err().kind(), ErrorKind::Denied);
}

async fn sasl_server() -> Deployment {
    Deployment::start_with(Kind::ZooKeeper, Options { has_password: true, ..Options::relayed() }).await.unwrap()
}

pub(crate) async fn a_holder_survives_a_rotation_of_its_sasl_password() {
    let service = sasl_server().await;
    let file = service.servers()[0].directory().join("password");
    std::fs::write(&file, PASSWORD).unwrap();
    let address = service.access.hosts();
    let backend = from_url(&format!("zookeeper://app@{address}?sasl=digest-md5&password_file={}", file.display()));
    let mut held = claim("a");
    acquires(&backend, &mut held).await;
    service.set_password("new").await;
    // The file lags behind the server.
    assert_eq!(backend.extend(&held).await.unwrap_err().kind(), ErrorKind::Unavailable);
    std::fs::write(&file, "new").unwrap();
    assert_ne!(backend.extend(&held).await.unwrap(), Extension::Lost);
}

pub(crate) async fn sasl_digest_md5_authenticates_on_every_connection() {
    let service = sasl_server().await;
    service.set_password("s3cret/@").await;
    let relay = &service.relays[0];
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

/// Starts a server that requires a client certificate, and offers SASL.
async fn tls_server(certificate: &Certificate) -> Deployment {
    let settings = &["sessionRequireClientSASLAuth=false"];
    let options =
        Options { tls: Some(certificate), is_mutual: true, has_password: true, settings, ..Options::relayed() };
    Deployment::start_with(Kind::ZooKeeper, options).await.unwrap()
}

pub(crate) async fn with_tls_an_authenticated_session_survives_reconnects() {
    let certificate = Certificate::signed();
    let service = tls_server(&certificate).await;
    let relay = &service.relays[0];
    let tls = format!("ca={}&{}", certificate.ca(), certificate.identity());
    for options in ["/digest?", "/sasl?sasl=digest-md5&"] {
        let connect = || from_url(&format!("zookeepers://app:{PASSWORD}@{}{options}{tls}", relay.address()));
        let ours = connect();
        let mut held = claim("a");
        acquires(&ours, &mut held).await;
        for _ in 0..3 {
            relay.reset();
            assert_ne!(ours.extend(&held).await.unwrap(), Extension::Lost, "{options}");
        }
        is_refused(&connect(), &mut claim("a")).await;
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
    let directory = files.path().display().to_string();
    let certificate = Certificate(files.into());
    let service = tls_server(&certificate).await;
    let trusting = |ca: &str| from_url(&service.url_with(&format!("ca={directory}/{ca}&{}", certificate.identity())));
    let connected = trusting("other.pem");
    acquires(&connected, &mut claim("a")).await;
    let error = trusting("revoked.pem").try_acquire(&claim("b")).await.unwrap_err();
    assert!(error.kind() == ErrorKind::Denied && error.to_string().contains("is revoked"), "{error}");

    // The client does not fall back to the earlier file. The preflight checks open a new connection.
    std::fs::write(format!("{directory}/other.pem"), revoking(7)).unwrap();
    let error = refusal(connected.preflight(USUAL_TTL).await).unwrap();
    assert!(error.to_string().contains("is revoked"), "{error}");
}
