//! The environment of a PostgreSQL client.
use std::process::Stdio;

use lock_lab::psql;
use tokio::process::Command;

use crate::support::deployment::Kind;
use crate::support::service::{Certificate, Service, assert_failed, assert_ran};
use crate::support::{Done, Locks, done};

async fn run(url: &str, variables: &[(&str, &str)]) -> Done {
    done(Locks::at(url).run("a", &[], "echo ran").envs(variables.iter().copied())).await
}

pub(crate) async fn pgsslmode_applies_unless_the_url_overrides_it() {
    let strict = [("PGSSLMODE", "verify-full")];
    let plain = Service::start(Kind::Postgres).await;
    assert_failed(&run(&plain.url(""), &strict).await, 77, "the environment sets PGSSLMODE");
    assert_ran(&run(&plain.url("?pg_env=false"), &strict).await);
    let doctor = done(Locks::at(plain.url("?sslmode=disable")).lockctl(&["doctor"]).envs(strict)).await;
    assert!(doctor.status == Some(1) && doctor.stdout.contains("weaker than PGSSLMODE"), "{}", doctor.stdout);
    let warned = run(&plain.url("?sslmode=disable"), &strict).await;
    assert!(warned.status == Some(0) && warned.stderr.contains("weaker than PGSSLMODE"), "{warned:?}");
    assert_failed(&run(&plain.url(""), &[("PGREQUIREAUTH", "scram-sha-256")]).await, 78, "PGREQUIREAUTH");

    let certificate = Certificate::self_signed(&["subjectAltName=IP:127.0.0.1"]).await;
    let secure = Service::with_tls(Kind::Postgres, &certificate).await;
    let url = format!("postgres://postgres@{}/postgres", secure.servers[0].address());
    assert_failed(&run(&url, &strict).await, 77, "the server's certificate");
    assert_ran(&run(&url, &[strict[0], ("PGSSLROOTCERT", &certificate.path())]).await);
}

pub(crate) async fn a_job_is_warned_about_locks_in_another_schema() {
    let service = Service::start(Kind::Postgres).await;
    assert_eq!(service.run("?schema=public", &[]).await.stderr, "");
    let warned = service.run("", &[]).await;
    assert!(warned.status == Some(0) && warned.stderr.contains("lock tables also exist in public"), "{warned:?}");
    assert_eq!(service.run("?schema=public&lock_schema=fencelock", &[]).await.stderr, "");
}

pub(crate) async fn a_failed_login_mentions_pgpassword() {
    let service = Service::start(Kind::Postgres).await;
    let address = service.servers[0].address();
    assert!(psql(address).args(["-c", "CREATE USER app PASSWORD 's3cret'"]).status().unwrap().success());
    for userinfo in ["app", "app:wrong"] {
        let failed = run(&format!("postgres://{userinfo}@{address}/postgres"), &[("PGPASSWORD", "s3cret")]).await;
        assert_failed(&failed, 77, "does not read PGPASSWORD");
        assert!(!failed.stderr.contains("s3cret"), "{}", failed.stderr);
    }
}

pub(crate) async fn a_nameless_user_is_asked_for_one() {
    let service = Service::start(Kind::Postgres).await;
    let url = format!("postgres://{}/postgres", service.servers[0].address());
    let mut unshare = Command::new("unshare");
    unshare.args(["--map-user=54321", env!("CARGO_BIN_EXE_lockctl"), "run", "a", "--url", &url, "true"]);
    assert_failed(&done(unshare.stdout(Stdio::piped()).stderr(Stdio::piped())).await, 78, "missing user");
}
