//! Sockets, authentication and TLS.
use std::fs;
use std::process::Command;

use lock_core::{Claim, ErrorKind, Password, Secret, Tls};
use lock_lab::{Server, pgbouncer, postgres, write_certificates};
use lock_postgres::PostgresBackend;
use tempfile::TempDir;

use crate::support::{config, sql, start, try_lock, url};

/// Starts a server with `cert.pem` and `key.pem`, and with these rules for the user `app`, whose password is "word".
async fn start_with_tls(directory: &TempDir, rules: &str) -> Server {
    let read = |name| fs::read_to_string(directory.path().join(name)).unwrap();
    let server = Server::start(|port| {
        postgres(port)
            .with_file("server.crt", read("cert.pem"))
            .with_file("server.key", read("key.pem"))
            .with_file("rules.conf", format!("host all postgres all trust\n{rules}"))
            .with_args(["--ssl=on", "--ssl-cert-file=../server.crt", "--ssl-key-file=../server.key"])
            .with_args(["--hba-file=rules.conf"])
    });
    let server = server.await.unwrap();
    sql(&server, "CREATE USER app SUPERUSER PASSWORD 'word'").await;
    server
}

fn certificates() -> TempDir {
    let directory = TempDir::new().unwrap();
    write_certificates(directory.path()).unwrap();
    directory
}

async fn assert_fails(url: &str, kind: ErrorKind, message: &str) {
    let error = try_lock(url).await.expect_err(url);
    assert!(error.kind() == kind && error.to_string().contains(message), "{url}: {error:?}");
    assert!(!format!("{error:?}").contains("s3cret"), "{error:?}");
}

pub(crate) async fn a_unix_socket_works() {
    let server = start(&[]).await;
    let options = format!("host={}&port={}", server.directory().display(), server.address().port());
    try_lock(&format!("postgres://postgres@/postgres?{options}&sslmode=require")).await.unwrap();
}

pub(crate) async fn each_password_method_works_and_rejects_a_wrong_password() {
    let rules = "host all plain all password\nhost all legacy all md5\nhost all all all scram-sha-256";
    let server = start_with_tls(&certificates(), rules).await;
    let users = "CREATE USER plain SUPERUSER PASSWORD 'word'; SET password_encryption = md5; \
                 CREATE USER legacy SUPERUSER PASSWORD 'word'";
    sql(&server, users).await;
    let url = |userinfo: &str| format!("postgres://{userinfo}@{}/postgres", server.address());
    for user in ["app", "legacy", "plain"] {
        try_lock(&url(&format!("{user}:word"))).await.unwrap();
        assert_fails(&url(&format!("{user}:s3cret")), ErrorKind::Denied, "password authentication failed").await;
    }
    assert_fails(&url("s3cret"), ErrorKind::Denied, "requires a password").await;
}

pub(crate) async fn each_sslmode_verifies_what_it_does_in_libpq() {
    let directory = certificates();
    let other = certificates();
    let server = start_with_tls(&directory, "hostssl all all all scram-sha-256").await;
    let ca = format!("sslrootcert={}", directory.path().join("ca.pem").display());
    let other_ca = format!("sslrootcert={}", other.path().join("ca.pem").display());
    // The certificate names 127.0.0.1.
    let url = |host: &str, options: &str| {
        format!("postgres://app:word@{host}:{}/postgres?sslmode={options}", server.address().port())
    };
    for options in ["allow", "prefer", "require", &format!("require&{ca}"), &format!("verify-ca&{ca}")] {
        try_lock(&url("localhost", options)).await.expect(options);
    }
    try_lock(&url("127.0.0.1", &format!("verify-full&{ca}"))).await.unwrap();
    assert_fails(&url("localhost", &format!("verify-full&{ca}")), ErrorKind::Denied, "not for localhost").await;
    assert_fails(&url("127.0.0.1", "disable"), ErrorKind::Denied, "no pg_hba.conf entry").await;
    for mode in ["prefer", "require", "verify-ca", "verify-full"] {
        assert_fails(&url("127.0.0.1", &format!("{mode}&{other_ca}")), ErrorKind::Denied, "trusted authority").await;
    }
    if sql(&server, "SELECT current_setting('server_version_num')::int >= 170000").await == "t" {
        try_lock(&url("127.0.0.1", "require&sslnegotiation=direct")).await.unwrap();
    }
}

pub(crate) async fn the_setters_replace_the_tls_mode_and_the_credentials_of_the_url() {
    let trusted = certificates();
    let server = start_with_tls(&trusted, "hostssl all all all scram-sha-256").await;
    let url = format!("postgres://other:outdated@{}/postgres?sslmode=disable", server.address());
    let open = |authority: &TempDir, password: &str| {
        let tls = Tls::new().with_ca(authority.path().join("ca.pem"));
        PostgresBackend::new(config(&url).with_tls(tls).with_login("app", Password::Given(Secret::new(password))))
    };
    Claim::on_trial().try_out(&open(&trusted, "word")).await.unwrap();

    let error = Claim::on_trial().try_out(&open(&trusted, "s3cret")).await.unwrap_err();
    assert!(error.to_string().contains("password authentication failed"), "{error:?}");

    let untrusted = certificates();
    let error = Claim::on_trial().try_out(&open(&untrusted, "word")).await.unwrap_err();
    assert!(error.to_string().contains("trusted authority"), "{error:?}");
}

pub(crate) async fn with_tls_keeps_the_authority_and_the_channel_binding_of_the_url() {
    let trusted = certificates();
    let server = start_with_tls(&trusted, "hostssl all all all password").await;
    let ca = trusted.path().join("ca.pem");
    let url = format!("postgres://app:word@{}/postgres?sslrootcert={}", server.address(), ca.display());
    let open = |url: &str| PostgresBackend::new(config(url).with_tls(Tls::new()));
    Claim::on_trial().try_out(&open(&url)).await.unwrap();
    let error = Claim::on_trial().try_out(&open(&format!("{url}&channel_binding=require"))).await.unwrap_err();
    assert!(error.to_string().contains("channel binding"), "{error:?}");
}

/// Before version 3.2, OpenSSL writes an X.509 version 1 certificate for a request without extensions.
pub(crate) async fn a_version_1_certificate_needs_the_signature_of_the_authority() {
    // The two authorities have the same name.
    let directory = certificates();
    let other = certificates();
    let script =
        "openssl req -new -key key.pem -subj /CN=db | openssl x509 -req -CA ca.pem -CAkey ca.key -out cert.pem";
    let output = Command::new("sh").args(["-c", script]).current_dir(&directory).output().unwrap();
    assert!(output.status.success(), "{output:?}");
    let server = start_with_tls(&directory, "hostssl all all all scram-sha-256").await;
    let url = |mode: &str, authority: &TempDir| {
        let ca = authority.path().join("ca.pem");
        format!("postgres://app:word@{}/postgres?sslmode={mode}&sslrootcert={}", server.address(), ca.display())
    };
    try_lock(&url("verify-ca", &directory)).await.unwrap();
    assert_fails(&url("verify-ca", &other), ErrorKind::Denied, "the server's certificate").await;
    assert_fails(&url("verify-full", &directory), ErrorKind::Denied, "the server's certificate").await;
}

pub(crate) async fn channel_binding_works_and_can_be_required() {
    for hash in ["-sha256", "-sha384", "-sha512"] {
        let directory = TempDir::new().unwrap();
        let mut openssl = Command::new("openssl");
        openssl.args("req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=db".split(' '));
        openssl.args([hash, "-keyout", "key.pem", "-out", "cert.pem"]).current_dir(&directory);
        assert!(openssl.output().unwrap().status.success());
        let server = start_with_tls(&directory, "host all all all scram-sha-256").await;
        let url = format!("postgres://app:word@{}/postgres?channel_binding=require", server.address());
        try_lock(&url).await.expect(hash);
        assert_fails(&format!("{url}&sslmode=disable"), ErrorKind::Denied, "channel binding").await;
    }
}

pub(crate) async fn a_server_without_its_key_is_refused() {
    let directory = TempDir::new().unwrap();
    let openssl = |arguments: &str| {
        let output = Command::new("openssl").args(arguments.split(' ')).current_dir(&directory).output().unwrap();
        assert!(output.status.success(), "{output:?}");
        output.stdout
    };
    openssl("ecparam -name prime256v1 -genkey -noout -out key.pem");
    openssl("req -x509 -key key.pem -subj /CN=db -out cert.pem");
    // This changes the private number. The server compares only the public one with its certificate.
    let mut key = openssl("ec -in key.pem -outform DER");
    key[20] ^= 0xff;
    fs::write(directory.path().join("key.der"), key).unwrap();
    openssl("ec -inform DER -in key.der -out key.pem");
    let server = start_with_tls(&directory, "host all all all scram-sha-256").await;
    let url = format!("postgres://app:word@{}/postgres?channel_binding=require", server.address());
    assert_fails(&format!("{url}&sslmode=require"), ErrorKind::Denied, "does not match the key").await;
    // Optional TLS does not fall back to plain text either.
    let (without_options, _) = url.split_once('?').unwrap();
    assert_fails(without_options, ErrorKind::Denied, "does not match the key").await;
}

pub(crate) async fn a_missing_database_is_named() {
    let server = start(&[]).await;
    let url = format!("postgres://postgres@{}/postgres_production", server.address());
    assert_fails(&url, ErrorKind::InvalidConfig, "database \"postgres_production\"").await;
}

pub(crate) async fn optional_tls_falls_back_to_plain_text() {
    let server = start_with_tls(&certificates(), "hostnossl all all all scram-sha-256").await;
    let app = format!("postgres://app:word@{}/postgres", server.address());
    try_lock(&app).await.unwrap();
    assert_fails(&format!("{app}?sslmode=require"), ErrorKind::Denied, "no pg_hba.conf entry").await;

    let without_tls = start(&[]).await;
    assert_fails(&url(without_tls.address(), "?sslmode=require"), ErrorKind::Denied, "does not support TLS").await;
}

pub(crate) async fn pgbouncer_errors_are_classified() {
    let server = start(&[]).await;
    let pooler = Server::start(|port| pgbouncer(port, server.address())).await.unwrap();
    let address = pooler.address();
    assert_fails(&url(address, "?options=-c%20jit%3Doff"), ErrorKind::InvalidConfig, "startup parameter").await;
    assert_fails(&format!("postgres://other@{address}/postgres"), ErrorKind::Denied, "authentication failed").await;
}
