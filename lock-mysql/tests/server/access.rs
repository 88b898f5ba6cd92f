use std::fs;

use lock_core::{Backend, Credentials, CredentialsProvider, Error, ErrorKind, Level, LockUrl, Password, Secret, Tls};
use lock_lab::{Relay, write_certificates};
use lock_mysql::{MySqlBackend, MySqlConfig};
use tempfile::TempDir;

use crate::support::{Database, assert_fails, backend, claim, config, extends, hold, official_client, problems};

/// Returns a directory with a new authority, and a certificate that it has signed for 127.0.0.1.
fn certificates() -> TempDir {
    let directory = TempDir::new().unwrap();
    write_certificates(directory.path()).unwrap();
    directory
}

async fn start_with_tls(certificates: &TempDir) -> Database {
    let option = |name: &str| format!("--ssl-{name}={}/{name}.pem", certificates.path().display());
    Database::start(&[&option("ca"), &option("cert"), &option("key")]).await
}

pub(crate) async fn each_tls_mode_verifies_what_it_names() {
    let own_directory = certificates();
    let other_directory = certificates();
    let own = own_directory.path().display();
    let other = other_directory.path().display();
    let database = start_with_tls(&own_directory).await;
    database.sql("ALTER USER app REQUIRE SSL").await;
    // The certificate is for 127.0.0.1.
    let url = database.url("app:s3cret").replace("127.0.0.1", "localhost");
    for (options, rejection) in [
        ("", None),
        ("ssl-mode=REQUIRED", None),
        ("ssl-mode=DISABLED", Some("set ssl-mode=REQUIRED")),
        ("ssl-mode=VERIFY_IDENTITY", Some("replace the TLS options with ssl-mode=REQUIRED")),
        (&format!("ssl-ca={own}/ca.pem"), None),
        (&format!("ssl-ca={other}/ca.pem"), Some("certificate")),
        ("useSSL=true&requireSSL=true", Some("replace the TLS options with ssl-mode=REQUIRED")),
        ("sslverify=false", None),
        (&format!("sslca={own}/ca.pem&sslverify=false"), None),
        (&format!("sslca={other}/ca.pem&sslverify=false"), Some("certificate")),
        (&format!("ca={own}/ca.pem"), Some("only ca= and ssl-mode=VERIFY_CA")),
        (&format!("ca={own}/ca.pem&ssl-mode=VERIFY_CA"), None),
        (&format!("ca={own}/ca.pem&tls_server_name=127.0.0.1"), None),
    ] {
        let result = backend(&format!("{url}?{options}")).inspect(&claim("a").name).await;
        match rejection {
            Some(text) => _ = assert_fails(result, ErrorKind::Denied, text),
            None => assert_eq!(result.expect(options), None),
        }
    }
    assert_eq!(problems(&database.app("ssl-mode=REQUIRED")).await, [(Level::Warning, "tls")]);
    database.sql("ALTER USER app REQUIRE X509").await;
    assert_fails(database.app("").try_acquire(&claim("a")).await, ErrorKind::Denied, "Access denied");
    assert_eq!(problems(&database.app(&format!("ca={own}/ca.pem&cert={own}/cert.pem&key={own}/key.pem"))).await, []);
}

pub(crate) async fn the_setters_replace_the_urls_tls_and_login() {
    let directory = certificates();
    let database = start_with_tls(&directory).await;
    database.sql("ALTER USER app REQUIRE SSL").await;
    let url = database.url("other:wrong") + "?ssl-mode=DISABLED";
    let with_login = config(&url).unwrap().with_login("app", Password::Given(Secret::new("s3cret")));
    let with_tls = |tls: Tls| MySqlBackend::new(with_login.clone().with_tls(tls));

    let trusted = Tls::new().with_ca(directory.path().join("ca.pem"));
    hold(&with_tls(trusted.clone()), "verified").await;
    hold(&with_tls(Tls::new().without_verification()), "unverified").await;
    for tls in [Tls::new(), trusted.with_server_name("other.test")] {
        assert_fails(with_tls(tls).try_acquire(&claim("a")).await, ErrorKind::Denied, "certificate");
    }
}

pub(crate) async fn with_tls_never_connects_in_plaintext() {
    let database = Database::start(&["--tls-version="]).await;
    let with_tls = |url: &str| MySqlBackend::new(config(url).unwrap().with_tls(Tls::new().without_verification()));

    let over_tcp = with_tls(&database.url("app:s3cret"));
    assert_fails(over_tcp.try_acquire(&claim("a")).await, ErrorKind::Denied, "does not offer");

    let socket = database.server.directory().join("mysql.sock");
    let over_socket = with_tls(&format!("mysql://app:s3cret@/shop?socket={}", socket.display()));
    assert_fails(over_socket.try_acquire(&claim("a")).await, ErrorKind::InvalidConfig, "Unix socket");
}

pub(crate) async fn a_holder_survives_the_rotation_of_its_password() {
    let database = Database::start(&["--tls-version="]).await;
    let relay = Relay::to(database.server.address()).await.unwrap();
    let file = database.server.directory().join("password");
    fs::write(&file, "s3cret\n").unwrap();
    let app = backend(&format!("mysql://app@{}/shop?password_file={}", relay.address(), file.display()));
    let held = hold(&app, "a").await;
    fs::write(&file, "néw").unwrap();
    relay.reset();
    extends(&app, &held).await;
    database.sql("SET NAMES utf8mb4; ALTER USER app IDENTIFIED BY 'néw'").await;
    relay.reset();
    extends(&app, &held).await;
    assert_fails(database.app("").extend(&held).await, ErrorKind::Denied, "Access denied");
    // MySQL responds to each unknown user in one of three ways.
    for user in (0..12).map(|index| format!("s3cret{index}")) {
        assert_fails(backend(&database.url(&user)).extend(&held).await, ErrorKind::Denied, "Access denied");
    }
    assert_fails(database.app("ssl-mode=REQUIRED").extend(&held).await, ErrorKind::Denied, "does not offer");

    let url: LockUrl =
        format!("mariadb:///shop/?socket=({}/mysql.sock)", database.server.directory().display()).parse().unwrap();
    let provider = CredentialsProvider::new(async || Ok::<_, Error>(Credentials::new("néw").with_user("app")));
    extends(&MySqlBackend::new(MySqlConfig::from_url(&url.with_credentials(provider)).unwrap()), &held).await;
}

/// The plugin is in Debian's full server package, which `scripts/test-setup` unpacks.
pub(crate) async fn an_ed25519_account_authenticates_like_the_official_client() {
    let plugins = std::env::var("LOCK_TEST_MARIADB_PLUGINS").map(|directory| format!("--plugin-dir={directory}"));
    let database = Database::start(&Vec::from_iter(plugins.as_deref())).await;
    database.sql("INSTALL SONAME 'auth_ed25519'; ALTER USER app IDENTIFIED VIA ed25519 USING PASSWORD('s3cret')").await;
    assert!(official_client(database.server.address(), "s3cret").await.status.success());
    // One challenge in 256 ends with a zero, which a client must not take for a terminator.
    for _ in 0..1000 {
        assert_eq!(database.app("").inspect(&claim("a").name).await.unwrap(), None);
    }
    assert!(!official_client(database.server.address(), "wrong").await.status.success());
    assert_fails(
        backend(&database.url("app:wrong")).inspect(&claim("a").name).await,
        ErrorKind::Denied,
        "Access denied",
    );
}

pub(crate) async fn the_urls_of_applications_are_accepted_or_explained() {
    for (options, mode) in [
        ("reconnect=true&encoding=utf8mb4&pool=5&timeout=5000", "Preferred"),
        ("serverVersion=10.11.2-MariaDB&charset=utf8mb4", "Preferred"),
        ("useSSL=false&serverTimezone=UTC&allowPublicKeyRetrieval=true", "Disabled"),
        ("ssl-mode=REQUIRED", "Required"),
        ("tls=skip-verify&parseTime=true", "Required"),
        ("ssl=true&tls_verify=true", "VerifyIdentity"),
        ("sslMode=REQUIRED&sslca=/ca", "VerifyCa"),
        ("ssl_ca=/ca", "VerifyIdentity"),
        ("ssl_verify_cert=true&ssl_verify_identity=True", "VerifyIdentity"),
        ("sslaccept=strict&connection_limit=1", "VerifyIdentity"),
        ("ssl={\"rejectUnauthorized\":true}", "VerifyIdentity"),
        ("sslcert=/ca", "VerifyCa"),
        ("sslcert=/ca&sslaccept=strict", "VerifyIdentity"),
        ("ssl_ca=/ca&ssl_check_hostname=false", "VerifyCa"),
        ("ssl_ca=/ca&ssl_verify_cert=false", "Required"),
        ("useSSL=true", "VerifyIdentity"),
        ("requireSSL=true", "Required"),
        ("useSSL=true&requireSSL=true&verifyServerCertificate=true", "VerifyIdentity"),
        ("useSSL=true&trustServerCertificate=true", "Required"),
        ("sslMode=VERIFY_IDENTITY&useSSL=false&verifyServerCertificate=false", "VerifyIdentity"),
        ("useSSL=true&requireSSL=true&tls_verify=false", "Required"),
        ("useSSL=true&requireSSL=true&verifyServerCertificate=false", "Required"),
        ("useSSL=true&sslMode=REQUIRED", "Required"),
        ("useSSL=true&ssl-mode=DISABLED", "Disabled"),
        ("verifyServerCertificate=true&ssl-mode=PREFERRED", "VerifyIdentity"),
        ("pool_min=1&pool_max=10&prefer_socket=false&stmt_cache_size=0&require_ssl=false", "Preferred"),
        ("require_ssl=true", "VerifyIdentity"),
        ("require_ssl=true&verify_ca=false&verify_identity=false", "Required"),
        ("require_ssl=true&verify_identity=false&ca=/ca", "VerifyCa"),
        ("tls=true&allowFallbackToPlaintext=true&checkConnLiveness=false", "VerifyIdentity"),
        ("max_connection_lifetime=60&statement_cache_size=0", "Preferred"),
        ("min_connections=1&max_age=60&strict=false", "Preferred"),
        ("connection_timeout=5&pool_name=web&max_allowed_packet=1024", "Preferred"),
        ("maxIdle=2&enableKeepAlive=true&namedPlaceholders=true", "Preferred"),
        ("useLocalSessionState=true&elideSetAutoCommits=true&maxPoolSize=5", "Preferred"),
    ] {
        let found = format!("{:?}", config(&format!("mysql://app:s3cret@db/shop?{options}")).unwrap());
        assert!(found.contains(&format!("mode: {mode}")) && !found.contains("s3cret"), "{options}: {found}");
    }
    for (driver, options, mode) in [
        ("mysql", "", "Required"),
        ("mysql", "&requireSSL=true", "Required"),
        ("mariadb", "", "VerifyIdentity"),
        ("mariadb", "&sslMode=trust", "VerifyIdentity"),
        ("mariadb", "&verifyServerCertificate=false", "VerifyIdentity"),
        ("mariadb", "&trustServerCertificate=true", "Required"),
    ] {
        let found = format!("{:?}", config(&format!("jdbc:{driver}://db/shop?useSSL=true{options}")));
        assert!(found.contains(&format!("mode: {mode}")), "{driver} {options}: {found}");
    }
    for (rest, message) in [
        ("/shop", "?socket=/PATH"),
        ("db", "missing database"),
        ("db/shop?password=s3cret", "set twice"),
        ("db/shop?ssl-mode=s3cret", "expected ssl-mode=DISABLED"),
        ("db/shop?ssl-mode=VERIFY_CA", "requires ca="),
        ("db/shop?ssl-mode=DISABLED&ca=/ca", "contradicts"),
        ("db/shop?ssl-mode=VERIFY_IDENTITY&tls_verify=false", "contradicts"),
        ("db/shop?ssl-mode=REQUIRED&ssl=false", "keep one"),
        ("db/shop?cert=server-ca.pem", "ca= for the server"),
        ("db/shop?ssl-mode=VERIFY_IDENTITY&ssl_check_hostname=false", "contradicts"),
        ("db/shop?ssl_ca=/ca&ssl_verify_cert=false&ssl_verify_identity=true", "contradicts"),
        ("db/shop?ssl=Amazon RDS", "expected ssl-mode=DISABLED"),
        ("db/shop?requireSSL=s3cret", "expected true or false"),
    ] {
        assert_fails(config(&format!("mysql://app:s3cret@{rest}")), ErrorKind::InvalidConfig, message);
    }
}

pub(crate) async fn options_for_other_protections_or_servers_are_refused() {
    let protections = "built_in_roots server_key_path serverPubKey serverRSAPublicKeyFile sslidentity sslcapath \
        sslcipher tls_peer_fingerprint tls_version tlsVersions trustCertificateKeyStoreUrl trustStore restrictedAuth";
    let servers = "host port db_name dbname database dnsSrv socketFactory socksProxyHost read_default_file";
    for name in protections.split(' ').chain(servers.split(' ')) {
        assert_fails(config(&format!("mysql://db/shop?{name}=a")), ErrorKind::InvalidConfig, "unknown option");
    }
}
