//! The environment of a PostgreSQL client.
use std::process::Stdio;

use lock_lab::psql;
use lock_matrix::{Certificate, Deployment, Kind};
use tokio::process::Command;

use crate::support::service::{assert_failed, assert_ran, run_on};
use crate::support::{Done, Locks, done};

async fn run(url: &str, variables: &[(&str, &str)]) -> Done {
    done(Locks::at(url).run("a", &[], "echo ran").envs(variables.iter().copied())).await
}

pub(crate) async fn pgsslmode_applies_unless_the_url_overrides_it() {
    let strict = [("PGSSLMODE", "verify-full")];
    let plain = Deployment::relayed(Kind::Postgres).await;
    assert_failed(&run(&plain.url(), &strict).await, 77, "the environment sets PGSSLMODE");
    assert_ran(&run(&plain.url_with("pg_env=false"), &strict).await);
    let doctor = done(Locks::at(plain.url_with("sslmode=disable")).lockctl(&["doctor"]).envs(strict)).await;
    assert!(doctor.status == Some(1) && doctor.stdout.contains("weaker than PGSSLMODE"), "{}", doctor.stdout);
    let warned = run(&plain.url_with("sslmode=disable"), &strict).await;
    assert!(warned.status == Some(0) && warned.stderr.contains("weaker than PGSSLMODE"), "{warned:?}");
    assert_failed(&run(&plain.url(), &[("PGREQUIREAUTH", "scram-sha-256")]).await, 78, "PGREQUIREAUTH");

    let certificate = Certificate::self_signed(&["subjectAltName=IP:127.0.0.1"]).await;
    let secure = Deployment::with_tls(Kind::Postgres, &certificate).await;
    let url = format!("postgres://postgres@{}/postgres", secure.addresses()[0]);
    assert_failed(&run(&url, &strict).await, 77, "the server's certificate");
    assert_ran(&run(&url, &[strict[0], ("PGSSLROOTCERT", &certificate.path())]).await);
}

pub(crate) async fn a_job_is_warned_about_locks_in_another_schema() {
    let service = Deployment::relayed(Kind::Postgres).await;
    assert_eq!(run_on(&service, "schema=public", &[]).await.stderr, "");
    let warned = run_on(&service, "", &[]).await;
    assert!(warned.status == Some(0) && warned.stderr.contains("lock tables also exist in public"), "{warned:?}");
    assert_eq!(run_on(&service, "schema=public&lock_schema=fencelock", &[]).await.stderr, "");
}

pub(crate) async fn a_failed_login_mentions_pgpassword() {
    let service = Deployment::relayed(Kind::Postgres).await;
    let address = service.addresses()[0];
    assert!(psql(address).args(["-c", "CREATE USER app PASSWORD 's3cret'"]).status().unwrap().success());
    for userinfo in ["app", "app:wrong"] {
        let failed = run(&format!("postgres://{userinfo}@{address}/postgres"), &[("PGPASSWORD", "s3cret")]).await;
        assert_failed(&failed, 77, "does not read PGPASSWORD");
        assert!(!failed.stderr.contains("s3cret"), "{}", failed.stderr);
    }
}

pub(crate) async fn a_user_without_a_name_has_to_specify_one() {
    let service = Deployment::relayed(Kind::Postgres).await;
    let url = format!("postgres://{}/postgres", service.addresses()[0]);
    let mut unshare = Command::new("unshare");
    unshare.args(["--map-user=54321", env!("CARGO_BIN_EXE_lockctl"), "run", "a", "--url", &url, "true"]);
    assert_failed(&done(unshare.stdout(Stdio::piped()).stderr(Stdio::piped())).await, 78, "missing user");
}
