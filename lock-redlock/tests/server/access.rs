//! New servers, servers that fail the preflight checks, and interoperation with other clients.
use std::time::Duration;

use lock_core::{Backend, ErrorKind, Level, LockClient, Password, Release, Secret, Tls};
use lock_lab::{Data, Server, USUAL_TTL};
use lock_matrix::{Certificate, Deployment, Kind, Options, PASSWORD};
use lock_redlock::{RedisConfig, RedlockBackend, RedlockConfig};
use rslock::LockManager;

use crate::support::{acquire, claim, client, config, query, start, try_acquire, until, with_fast_clock};

/// Creates a backend as an application does, with the maximum TTL of 60 s.
fn redlock(addresses: impl IntoIterator<Item = std::net::SocketAddr>) -> RedlockBackend {
    RedlockBackend::new(RedlockConfig::new(addresses.into_iter().map(config)).unwrap())
}

pub(crate) async fn new_servers_grant_immediately_and_an_error_names_the_missing_one() {
    let servers = start::<5>().await;
    let client = LockClient::new(redlock(servers.each_ref().map(Server::address)));
    let findings = client.preflight().await.unwrap();
    assert!(findings.iter().all(|finding| finding.level == Level::Good), "{findings:?}");
    assert!(findings.iter().any(|finding| finding.found.starts_with("all 5 servers: ")), "{findings:?}");
    client.lock("a").acquire().await.unwrap().release().await.unwrap();
    servers[1].kill().unwrap();
    let error = client.lock("a").try_acquire().await.unwrap_err();
    assert_eq!(error.kind(), ErrorKind::Unavailable);
    // The client may notice a broken connection, or a refused one.
    for part in ["3 of the 5 servers have been up for 60s", &format!("redis at {}", servers[1].address())] {
        assert!(error.to_string().contains(part), "{part}: {error}");
    }
    assert!(!error.to_string().contains("no response yet"), "{error}");
    servers[1].restart(Data::Lost).await.unwrap();
    client.lock("a").wait(Duration::from_secs(30)).acquire().await.unwrap().release().await.unwrap();
}

pub(crate) async fn with_tls_and_with_login_apply_to_every_server() {
    let certificate = Certificate::signed();
    let options = Options { tls: Some(&certificate), has_password: true, ..Options::default() };
    let service = Deployment::start_with(Kind::Redlock, options).await.unwrap();
    let open = |servers: &[RedisConfig], tls: Tls, password: &str| {
        let config = RedlockConfig::new(servers.to_vec()).unwrap();
        RedlockBackend::new(config.with_tls(tls).with_login("app", Password::Given(Secret::new(password))))
    };
    let trusting = || Tls::new().with_ca(certificate.ca());
    let mut servers: Vec<_> =
        service.access.ports.iter().map(|port| RedisConfig::new(service.access.host, *port)).collect();

    // New servers grant a lock only if all of them agree.
    acquire(&open(&servers, trusting(), PASSWORD)).await;
    for backend in [open(&servers, trusting(), "wrong"), open(&servers, Tls::new(), PASSWORD)] {
        let error = backend.inspect(&claim().name).await.unwrap_err();
        assert_eq!(error.kind(), ErrorKind::Denied, "{error}");
    }

    // The other two servers would be enough for an inspection.
    servers[0] = RedisConfig::at_socket(service.servers()[0].directory().join("redis.sock"));
    let error = open(&servers, trusting(), PASSWORD).inspect(&claim().name).await.unwrap_err();
    assert!(error.kind() == ErrorKind::InvalidConfig && error.to_string().contains("Unix socket"), "{error}");
}

pub(crate) async fn one_server_under_two_addresses_is_refused() {
    let servers = start::<2>().await;
    let port = servers[0].address().port();
    let with_duplicate =
        [config(servers[0].address()), RedisConfig::new("localhost", port), config(servers[1].address())];
    let backend = RedlockBackend::new(RedlockConfig::new(with_duplicate).unwrap());
    let findings = backend.preflight(USUAL_TTL).await;
    let error = findings.into_iter().find_map(lock_core::Finding::into_error).unwrap();
    let expected = format!("redis at 127.0.0.1:{port} and redis at localhost:{port} are the same server");
    assert!(error.kind() == ErrorKind::InvalidConfig && error.to_string().contains(&expected), "{error}");
    // From then on neither has a vote.
    let error = backend.try_acquire(&claim()).await.unwrap_err();
    assert!(error.kind() == ErrorKind::InvalidConfig && error.to_string().contains(&expected), "{error}");
}

pub(crate) async fn a_replica_or_a_dead_server_is_a_warning_and_both_are_refused() {
    let servers = start::<3>().await;
    servers[2].kill().unwrap();
    let backend = redlock(servers.each_ref().map(Server::address));
    let worst = |findings: &[lock_core::Finding]| findings.iter().map(|finding| finding.level).max().unwrap();
    let findings = backend.preflight(USUAL_TTL).await;
    assert_eq!(worst(&findings), Level::Warning, "{findings:?}");
    servers[2].restart(Data::Lost).await.unwrap();
    let primary = servers[0].address();
    let () = query(&servers[1], &format!("REPLICAOF 127.0.0.1 {}", primary.port())).await;
    let findings = redlock(servers.each_ref().map(Server::address)).preflight(USUAL_TTL).await;
    assert_eq!(worst(&findings), Level::Warning, "{findings:?}");
    servers[2].kill().unwrap();
    let findings = redlock(servers.each_ref().map(Server::address)).preflight(USUAL_TTL).await;
    let error = findings.into_iter().find_map(lock_core::Finding::into_error).unwrap().to_string();
    for part in [servers[1].address().to_string(), format!("a replica of {primary}")] {
        assert!(error.contains(&part), "{part}: {error}");
    }
}

/// During a migration, rslock's clients and this backend's clients compete for the same key.
pub(crate) async fn rslock_excludes_and_is_excluded() {
    let servers = start::<3>().await;
    let old = LockManager::new(servers.iter().map(|server| format!("redis://{}", server.address())).collect());
    let new = servers.iter().map(|server| config(server.address()).with_prefix(""));
    let new = RedlockBackend::new(RedlockConfig::new(new).unwrap());
    for _ in 0..20 {
        let held = old.lock(b"a", Duration::from_secs(30)).await.unwrap();
        assert_eq!(try_acquire(&new, &claim()).await, None);
        old.unlock(&held).await;
        let held = acquire(&new).await;
        assert!(old.lock(b"a", Duration::from_secs(30)).await.is_err());
        assert_eq!(new.release(&held).await.unwrap(), Release::Released);
    }
}

/// An hour is far more than a server allows for a token.
pub(crate) async fn a_client_with_a_wrong_clock_acquires_and_does_not_block_others() {
    let servers = start::<3>().await;
    let addresses = servers.each_ref().map(Server::address);
    let last = with_fast_clock(3600, async move {
        let client = client(addresses);
        let mut last = None;
        for _ in 0..5 {
            let mut held = acquire(&client).await;
            assert!(held.token > last);
            last = held.token;
            // A claim in doubt makes the release also reject the proposals in flight.
            held.unsure = true;
            assert_eq!(client.release(&held).await.unwrap(), Release::Released);
        }
        last
    })
    .await;
    let normal = client(addresses);
    let mut claim = claim();
    until(async || {
        claim.token = try_acquire(&normal, &claim).await;
        claim.token.is_some()
    })
    .await;
    assert!(claim.token > last, "{:?} after {last:?}", claim.token);
}
