//! Runs the programs that `scripts/test-install` and `scripts/test-platforms` have built against real servers.

use std::path::PathBuf;
use std::process::Stdio;
use std::{env, fs};

use lock_matrix::Kind::{self, Etcd, Kubernetes, Redis};
use lock_matrix::{Certificate, Deployment};
use tokio::process::Command;

use crate::support::service::{assert_failed, assert_ran};
use crate::support::{Done, Locks, done};

fn with_servers() -> impl Iterator<Item = Kind> {
    Kind::ALL.iter().copied().filter(|kind| kind.program().is_some())
}

fn installed(path: &str) -> PathBuf {
    PathBuf::from(env::var_os("LOCK_TEST_INSTALLED").expect("scripts/test sets it")).join(path)
}

async fn run(application: &str, arguments: &[&str]) -> Done {
    let mut command = Command::new(installed("bin").join(application));
    done(command.args(arguments).stdout(Stdio::piped()).stderr(Stdio::piped()).kill_on_drop(true)).await
}

async fn token(application: &str, url: &str) -> u64 {
    let done = run(application, &[url]).await;
    assert_eq!(done.status, Some(0), "{application} at {url}: {done:?}");
    done.stdout.trim().strip_prefix("token ").unwrap().parse().unwrap()
}

async fn job(lockctl: &str, url: &str) -> Done {
    done(&mut Locks::at(url).by(installed(lockctl)).run("job", &[], r#"[ "$LOCK_TOKEN" -gt 0 ] && echo ran"#)).await
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "run scripts/test --full install"]
async fn an_application_acquires_a_lock_through_git_and_through_the_packages() {
    // from-git has no TLS, which an API server requires.
    for &kind in Kind::ALL.iter().filter(|kind| **kind != Kubernetes) {
        let deployment = Deployment::start(kind).await;
        let url = deployment.url();
        assert!(token("from-git", &url).await < token("from-packages", &url).await, "{url}");
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "run scripts/test --full install"]
async fn each_installation_of_lockctl_runs_a_job() {
    for &kind in Kind::ALL {
        let deployment = Deployment::start(kind).await;
        for lockctl in ["bin/lockctl", "deb/usr/bin/lockctl", "tarball/bin/lockctl"] {
            assert_ran(&job(lockctl, &deployment.url()).await);
        }
        let without_etcd = job("bin/lockctl-without-etcd", &deployment.url()).await;
        match kind {
            Etcd => assert_failed(&without_etcd, 78, r#"enable the Cargo feature "etcd""#),
            _ => assert_ran(&without_etcd),
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "run scripts/test --full install"]
async fn the_packages_of_lockctl_have_man_pages_and_completions() {
    for (prefix, zsh) in [("deb/usr", "vendor-completions"), ("tarball", "site-functions")] {
        let share = installed(prefix).join("share");
        for page in ["lockctl", "lockctl-run", "lockctl-conformance", "lockctl-token-offset"] {
            let text = Command::new("zcat").arg(share.join(format!("man/man1/{page}.1.gz"))).output().await.unwrap();
            assert!(String::from_utf8_lossy(&text.stdout).contains(&format!(".TH {page} 1")), "{text:?}");
        }
        let zsh = format!("zsh/{zsh}/_lockctl");
        for script in ["bash-completion/completions/lockctl", "fish/vendor_completions.d/lockctl.fish", &zsh] {
            assert!(fs::read_to_string(share.join(script)).unwrap().contains("if-token"), "{script}");
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "run scripts/test --full install"]
async fn a_url_whose_feature_is_disabled_names_the_feature() {
    let redis = Deployment::start(Redis).await;
    assert!(token("redis-only", &redis.url()).await > 0);
    assert_failed(&run("redis-only", &["etcd://127.0.0.1:1"]).await, 1, r#"enable the Cargo feature "etcd""#);
    for scheme in ["rediss", "valkeys", "redlocks", "etcds", "zookeepers"] {
        let hosts = if scheme == "redlocks" { "127.0.0.1:1,127.0.0.1:2,127.0.0.1:3" } else { "127.0.0.1:1" };
        let done = run("from-git", &[&format!("{scheme}://{hosts}")]).await;
        assert_failed(&done, 1, r#"enable the Cargo feature "tls-ring" or "tls-aws-lc-rs""#);
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "run scripts/test --full install"]
async fn every_tls_scheme_works_with_either_provider_and_with_both() {
    let certificate = Certificate::for_names("IP:127.0.0.1").await;
    let ca = certificate.path();
    let own = Deployment::with_tls(Redis, &certificate).await;
    for kind in with_servers() {
        let service = Deployment::with_tls(kind, &certificate).await;
        let url = service.url();
        assert!(token("from-packages", &url).await < token("both-providers", &url).await, "{url}");
        let on_ring = run("on-ring", &[&ca, &own.relays[0].address().to_string(), &url]).await;
        let words = Vec::from_iter(on_ring.stdout.split_whitespace());
        assert!(matches!(words[..], ["+PONG", "token", _, "+PONG"]), "{url}: {on_ring:?}");
        assert_ran(&job("deb/usr/bin/lockctl", &url).await);
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "run scripts/test --full platforms"]
async fn a_windows_program_acquires_a_lock_under_wine() {
    let certificate = Certificate::for_names("IP:127.0.0.1").await;
    for kind in with_servers() {
        let plain = Deployment::relayed(kind).await;
        let secure = Deployment::with_tls(kind, &certificate).await;
        for url in [plain.url(), secure.url_with(&format!("ca=Z:{}", certificate.path()))] {
            assert!(token("on-windows", &url).await < token("on-windows", &url).await, "{url}");
        }
    }
    let missing = run("on-windows", &[r"rediss://127.0.0.1:1?ca=C:\no\such.pem"]).await;
    assert!(missing.stderr.contains("such.pem") && !missing.stderr.contains("***"), "{missing:?}");
    assert_failed(&run("on-windows", &["file:"]).await, 1, "file locks require 64-bit Linux");
    assert_failed(&run("on-windows", &["redis+unix:///redis.sock"]).await, 1, "Unix sockets are not supported");
}
