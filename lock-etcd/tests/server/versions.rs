//! Behavior that differs between etcd versions, or between the members of a cluster.
use etcd_client::{GetOptions, LockOptions, MemberAddOptions};
use lock_core::{Backend, ErrorKind, Extension, Level, Password, Secret};
use lock_etcd::EtcdBackend;
use lock_lab::{Port, Probe, Server, USUAL_TTL, acquires, etcd, is_refused, refusal, soon};
use tonic::Code;

use crate::grpc_relay::{Difference, relay};
use crate::support::{Etcd, assert_watched, backend, claim, config, finding, hold};

pub(crate) async fn locks_work_when_keys_only_reads_omit_the_lease() {
    let etcd = Etcd::start().await;
    let address = relay(etcd.servers[0].address(), Difference::KeysOnlyWithoutLease).await;
    let backend = EtcdBackend::new(config([address]));
    let mut holder = claim("a");
    let token = acquires(&backend, &mut holder).await.token;

    let mut plain = etcd_client::Client::connect([address.to_string()], None).await.unwrap();
    let read = plain.get("lock/a/", Some(GetOptions::new().with_prefix().with_keys_only())).await.unwrap();
    assert_eq!(read.kvs()[0].lease(), 0, "the relay must hide the lease");

    assert!(matches!(backend.extend(&holder).await.unwrap(), Extension::Extended { .. }));
    // After a lost response, the client finds the lease through the key.
    holder.place = None;
    holder.unsure = true;
    assert_eq!(acquires(&backend, &mut holder).await.token, token);

    let mut waiter = claim("a");
    waiter.may_queue = true;
    is_refused(&backend, &mut waiter).await;
    backend.release(&holder).await.unwrap();
    assert!(acquires(&backend, &mut waiter).await.token > token);
    assert!(refusal(backend.preflight(USUAL_TTL).await).is_none());
}

pub(crate) async fn a_diagnostic_that_cannot_run_is_a_note() {
    let (etcd, other) = tokio::join!(Etcd::start(), Etcd::start());
    for (code, message) in [(Code::PermissionDenied, "etcdserver: permission denied"), (Code::Unimplemented, "")] {
        let difference = Difference::Rejects("Maintenance", code, message);
        let address = relay(etcd.servers[0].address(), difference).await;
        let findings = EtcdBackend::new(config([address])).preflight(USUAL_TTL).await;
        assert_eq!(finding(&findings, "version").level, Level::Note);
        assert_eq!(finding(&findings, "alarms").level, Level::Note);
        assert!(findings.iter().all(|finding| finding.level <= Level::Note), "{findings:?}");

        let mixed = config([address, relay(other.servers[0].address(), difference).await]);
        let error = refusal(EtcdBackend::new(mixed).preflight(USUAL_TTL).await).unwrap();
        assert!(error.to_string().contains("different clusters"), "{error}");
    }
}

pub(crate) async fn preflight_accepts_an_empty_prefix() {
    let etcd = Etcd::start().await;
    let findings = backend(&format!("etcd://{}?prefix=", etcd.servers[0].address())).preflight(USUAL_TTL).await;
    assert!(findings.iter().all(|finding| finding.error.is_none()), "{findings:?}");
}

/// The codes are those of etcd 3.6 and 3.7.
pub(crate) async fn an_error_of_one_member_moves_on_to_the_next() {
    let etcd = Etcd::start().await;
    let healthy = etcd.servers[0].address();
    for (code, message) in [
        (Code::FailedPrecondition, "etcdserver: rpc not supported for learner"),
        (Code::FailedPrecondition, "etcdserver: not capable"),
        (Code::FailedPrecondition, "etcdserver: not leader"),
        (Code::DataLoss, "etcdserver: corrupt cluster"),
        (Code::ResourceExhausted, "etcdserver: too many requests"),
        (Code::Unimplemented, "unknown service"),
    ] {
        let failing = relay(healthy, Difference::Rejects("/", code, message)).await;
        // Each backend starts at a random member.
        for number in 0..20 {
            acquires(&EtcdBackend::new(config([failing, healthy])), &mut claim(&format!("{message} {number}"))).await;
        }
    }
}

pub(crate) async fn an_error_of_one_member_is_permanent_only_if_all_have_one() {
    let etcd = Etcd::start().await;
    let failing = async || {
        relay(etcd.servers[0].address(), Difference::Rejects("/", Code::Unimplemented, "unknown service")).await
    };
    let down = Port::reserve().unwrap();
    for (second, kind) in [(failing().await, ErrorKind::Unsupported), (down.address(), ErrorKind::Unavailable)] {
        let backend = EtcdBackend::new(config([failing().await, second]));
        let error = backend.try_acquire(&claim("a")).await.unwrap_err();
        assert!(error.kind() == kind && error.to_string().contains("unknown service"), "{error:?}");
        assert_eq!(refusal(backend.preflight(USUAL_TTL).await).unwrap().kind(), kind);
    }
}

pub(crate) async fn a_learner_in_the_url_fails_no_call() {
    let mut cluster = Etcd::start().await;
    let peer = Port::reserve().unwrap();
    let as_learner = Some(MemberAddOptions::new().with_is_learner());
    let added = cluster.plain.member_add([format!("http://{}", peer.address())], as_learner).await.unwrap();
    let members = Vec::from_iter(added.member_list().iter().map(|member| format!("{0}={0}", member.peer_urls()[0])));
    let learner = Server::start(|client| {
        let [setup] = etcd([client], [peer.clone()]);
        setup
            .with_args(["--initial-cluster", &members.join(","), "--initial-cluster-state", "existing"])
            .with_probe(Probe::new("GET /version HTTP/1.0\r\n\r\n", "etcdserver"))
    });
    cluster.servers.push(learner.await.unwrap());

    for number in 0..20 {
        acquires(&cluster.backend(), &mut claim(&number.to_string())).await;
    }
    assert_watched(&hold(&cluster.client(), "a").await, &cluster.client()).await;

    // A learner rejects the request to authenticate.
    let config = cluster.config().with_login("app", Password::Given(Secret::new("any")));
    let findings = EtcdBackend::new(config).preflight(USUAL_TTL).await;
    assert_eq!(finding(&findings, "connection").level, Level::Note, "{findings:?}");
    assert!(refusal(findings).is_none());
}

/// Checks what the crate docs say about etcd's own lock service.
pub(crate) async fn the_lock_service_rechecks_its_key_since_3_5() {
    let etcd = Etcd::start().await;
    let mut holder = etcd.plain.clone();
    let mut waiter = etcd.plain.clone();
    let held = holder.lock("a", None).await.unwrap();
    let lease = waiter.lease_grant(600, None).await.unwrap().id();
    let (granted, ()) = tokio::join!(waiter.lock("a", Some(LockOptions::new().with_lease(lease))), async {
        soon(async { while etcd.keys("a/").await.len() < 2 {} }).await;
        holder.lease_revoke(lease).await.unwrap();
        holder.unlock(held.key()).await.unwrap();
    });
    assert_eq!(granted.is_ok(), etcd.version().await < [3, 5, 0], "{granted:?}");
}
