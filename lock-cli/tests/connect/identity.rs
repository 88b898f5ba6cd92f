//! A client keeps the credentials that work until others have been accepted for its locks.
use std::future::ready;
use std::sync::{Arc, Mutex};
use std::time::Duration;
use std::{fs, io};

use futures_util::future::try_join_all;
use lock_config::LockConfig;
use lock_core::{Credentials, CredentialsProvider, LockClient, LockGuard, Result};
use lock_lab::{Relay, USUAL_TTL};
use lock_matrix::{Access, Certificate, Deployment, Kind, Options, PASSWORD};
use tempfile::TempDir;
use tokio::task::JoinHandle;
use tokio::time::sleep;

use super::credentials::{NEW_PASSWORD, with_password_file};
use crate::support::{TEST_TIMEOUT, within};

type FileChange<'a> = &'a dyn Fn(&Certificate);

/// A client that holds one lock, and waits for a second one that another client holds.
struct Job {
    name: &'static str,
    locks: LockClient,
    held: LockGuard,
    rival: LockGuard,
    waiter: JoinHandle<Result<LockGuard>>,
}

impl Job {
    async fn start(name: &'static str, config: &LockConfig, rival_url: &str) -> Self {
        let rival = LockConfig::from(rival_url).connect().await.unwrap();
        let rival = rival.lock(format!("{name}-wanted")).acquire().await.unwrap();
        let locks = config.connect().await.unwrap();
        let wanted = locks.lock(format!("{name}-wanted"));
        let waiter = tokio::spawn(async move { wanted.acquire().await });
        let held = locks.lock(name).acquire().await.unwrap();
        Self { name, locks, held, rival, waiter }
    }

    /// Extends the lock. A request on a connection that was just reset may fail.
    async fn extend(&self) {
        within(TEST_TIMEOUT, async {
            while let Err(error) = self.held.extend(self.held.ttl()).await {
                assert!(error.is_retryable(), "{}: {error}", self.name);
                sleep(Duration::from_millis(50)).await;
            }
        })
        .await;
    }

    /// Asserts that the client still holds its lock, gets the one that it waits for, and can acquire a new one.
    async fn finish(self) {
        self.extend().await;
        let name = self.name;
        self.rival.release().await.unwrap();
        let awaited = within(TEST_TIMEOUT, self.waiter).await.unwrap().expect(name);
        let new = self.locks.lock(format!("{name}-new")).acquire().await.expect(name);
        for guard in [self.held, awaited, new] {
            guard.finish().await.expect(name);
        }
    }
}

/// Makes all clients read their credentials again.
async fn reconnect(service: &Deployment) {
    if service.kind == Kind::RedisCluster {
        // A connection that has a subscription is of the second type.
        for client_type in ["normal", "pubsub"] {
            redis_command(service, &["CLIENT", "KILL", "TYPE", client_type]);
        }
    } else {
        service.each_relay(Relay::reset);
    }
    // The clients of HTTP services read them once a minute.
    if matches!(service.kind, Kind::Kubernetes | Kind::S3) {
        sleep(Duration::from_secs(75)).await;
    }
}

fn redis_command(service: &Deployment, command: &[&str]) {
    for address in service.addresses() {
        let mut redis = redis::Client::open(format!("redis://{address}")).unwrap();
        redis::Cmd::new().arg(command).exec(&mut redis).unwrap();
    }
}

async fn start_with_password(kind: Kind) -> Deployment {
    let options = if kind == Kind::RedisCluster { Options::default() } else { Options::relayed() };
    Deployment::start_with(kind, Options { has_password: true, ..options }).await.unwrap()
}

async fn start_with_mutual_tls(kind: Kind, certificate: &Certificate) -> Deployment {
    let options = Options { tls: Some(certificate), is_mutual: true, ..Options::relayed() };
    Deployment::start_with(kind, options).await.unwrap()
}

/// Returns a configuration with a provider, which starts with the user `app`, and a function that changes its result.
fn with_provider(url: &str) -> (LockConfig, impl Fn(&Credentials) + use<>) {
    let current = Arc::new(Mutex::new(Credentials::new(PASSWORD).with_user("app")));
    let shared = Arc::clone(&current);
    let provider = CredentialsProvider::new(move || ready(io::Result::Ok(shared.lock().unwrap().clone())));
    (LockConfig::from(url).with_credentials(provider), move |new: &Credentials| current.lock().unwrap().clone_from(new))
}

fn url_without_login(service: &Deployment) -> String {
    service.url_for(Access { userinfo: Some(String::new()), ..service.access.clone() })
}

fn url_with_files(service: &Deployment, files: &Certificate) -> String {
    service.url_with(&format!("ca={}&{}", files.ca(), files.identity()))
}

fn copy_of(certificate: &Certificate) -> Certificate {
    let copy = Certificate(TempDir::new().unwrap().into());
    fs::copy(certificate.ca(), copy.ca()).unwrap();
    replace_identity(&copy, certificate);
    copy
}

fn replace_identity(files: &Certificate, new: &Certificate) {
    fs::copy(new.path(), files.path()).unwrap();
    fs::copy(new.key(), files.key()).unwrap();
}

pub(crate) async fn a_user_without_permission_is_not_adopted(kind: Kind) {
    let service = start_with_password(kind).await;
    let (first, switch_first) = with_provider(&url_without_login(&service));
    let (second, switch_second) = with_provider(&url_without_login(&service));
    let stranger = Job::start("stranger", &first, &service.url()).await;
    let reader = Job::start("reader", &second, &service.url()).await;
    let users = service.add_users().await;
    switch_first(&users.stranger);
    switch_second(&users.reader);
    reconnect(&service).await;
    stranger.finish().await;
    reader.finish().await;
}

/// With a round trip of 70 ms, and the default TTL and timeouts.
pub(crate) async fn distant_holders_survive_a_switch_to_a_reader(kind: Kind) {
    let options = Options { has_password: true, round_trip: Some(Duration::from_millis(70)), ..Options::default() };
    let service = Deployment::start_with(kind, options).await.unwrap();
    let (config, switch) = with_provider(&url_without_login(&service));
    let locks = config.connect().await.unwrap();
    let guards = try_join_all((0..100).map(|number| locks.lock(format!("n{number}")).acquire())).await.unwrap();
    switch(&service.add_users().await.reader);
    reconnect(&service).await;
    sleep(USUAL_TTL).await;
    try_join_all(guards.into_iter().map(LockGuard::finish)).await.unwrap();
}

pub(crate) async fn a_user_with_permission_is_adopted(kind: Kind) {
    let service = start_with_password(kind).await;
    let (config, switch) = with_provider(&url_without_login(&service));
    let job = Job::start("job", &config, &service.url()).await;
    let users = service.add_users().await;
    switch(&users.successor);
    reconnect(&service).await;
    job.extend().await;

    // From here on, only a client that has adopted the successor has credentials that work.
    switch(&users.stranger);
    service.set_password(NEW_PASSWORD).await;
    reconnect(&service).await;
    job.extend().await;
    job.locks.lock("new").run(|_| async {}).await.unwrap();
    job.held.finish().await.unwrap();
}

pub(crate) async fn a_password_file_may_be_deleted_or_emptied(kind: Kind) {
    let service = start_with_password(kind).await;
    let (first, first_file) = with_password_file(&service);
    let (second, second_file) = with_password_file(&service);
    let deleted = Job::start("deleted", &first, &service.url()).await;
    let emptied = Job::start("emptied", &second, &service.url()).await;
    first_file.close().unwrap();
    fs::write(&second_file, "").unwrap();
    reconnect(&service).await;
    deleted.finish().await;
    emptied.finish().await;
}

pub(crate) async fn tls_files_that_do_not_work_are_not_adopted(kind: Kind) {
    let certificate = Certificate::signed();
    let foreign = Certificate::signed();
    let other_subject = certificate.for_other_subject().await;
    let service = start_with_mutual_tls(kind, &certificate).await;
    let changes: [(&str, FileChange<'_>); 6] = [
        ("foreign-identity", &|files| replace_identity(files, &foreign)),
        ("other-subject", &|files| replace_identity(files, &other_subject)),
        ("foreign-authority", &|files| fs::write(files.ca(), fs::read(foreign.ca()).unwrap()).unwrap()),
        ("deleted", &|files| fs::remove_dir_all(files.0.path()).unwrap()),
        ("empty-identity", &|files| fs::write(files.path(), "").unwrap()),
        ("empty-authority", &|files| fs::write(files.ca(), "").unwrap()),
    ];
    let mut jobs = Vec::new();
    for (name, change) in changes {
        let files = copy_of(&certificate);
        let config = LockConfig::from(&url_with_files(&service, &files));
        jobs.push((Job::start(name, &config, &url_with_files(&service, &certificate)).await, files, change));
    }
    service.restrict_to_certificate();
    for (_, files, change) in &jobs {
        change(files);
    }
    reconnect(&service).await;
    for (job, _files, _) in jobs {
        job.finish().await;
    }
}

pub(crate) async fn tls_files_that_work_are_adopted() {
    let old = Certificate::signed();
    let new = Certificate::signed();
    let service = start_with_mutual_tls(Kind::Redis, &old).await;
    let files = copy_of(&old);
    let url = url_with_files(&service, &files);
    let job = Job::start("job", &LockConfig::from(&url), &url).await;

    fs::copy(new.ca(), files.ca()).unwrap();
    replace_identity(&files, &new);
    let settings = ["tls-ca-cert-file", &new.ca(), "tls-cert-file", &new.path(), "tls-key-file", &new.key()];
    redis_command(&service, &[&["CONFIG", "SET"], &settings[..]].concat());
    reconnect(&service).await;
    job.extend().await;

    replace_identity(&files, &old);
    reconnect(&service).await;
    job.extend().await;
}

/// etcd invalidates a user's auth tokens whenever its password is set, so the client logs in on its open connection.
pub(crate) async fn etcd_keeps_its_user_when_it_renews_a_token() {
    let service = start_with_password(Kind::Etcd).await;
    let (config, switch) = with_provider(&url_without_login(&service));
    let job = Job::start("job", &config, &service.url()).await;
    switch(&service.add_users().await.reader);
    service.set_password(PASSWORD).await;
    job.finish().await;
}

/// With `acl=digest`, a znode belongs to its creator, whatever permissions another identity has on the root.
pub(crate) async fn zookeeper_keeps_the_identity_that_owns_its_znodes() {
    let settings = &["sessionRequireClientSASLAuth=false"];
    let options = Options { has_password: true, settings, ..Options::relayed() };
    let service = Deployment::start_with(Kind::ZooKeeper, options).await.unwrap();
    let hosts = service.access.hosts();
    let (sasl, switch_user) = with_provider(&format!("zookeeper://{hosts}?sasl=digest-md5"));
    let (digest, switch_password) = with_provider(&format!("zookeeper://{hosts}/digest"));
    let sasl = Job::start("sasl", &sasl, &format!("zookeeper://app:{PASSWORD}@{hosts}?sasl=digest-md5")).await;
    let digest = Job::start("digest", &digest, &format!("zookeeper://app:{PASSWORD}@{hosts}/digest")).await;
    switch_user(&service.add_users().await.successor);
    switch_password(&Credentials::new(NEW_PASSWORD).with_user("app"));
    reconnect(&service).await;
    // Another TTL needs a new session.
    let _short = digest.locks.lock("short").ttl(Duration::from_secs(5)).acquire().await.unwrap();
    sasl.finish().await;
    digest.finish().await;
}
