//! lockctl when its service dies while it waits.
use std::io;
use std::process::{Command, Output};
use std::time::Duration;

use lock_config::Schemes;
use lock_core::{
    Attempt, Backend, Capabilities, Claim, Error, ErrorKind, Extension, Finding, Holder, LockName, LockUrl, Release,
    Result, Scope, async_trait,
};
use serde_json::json;

use crate::support::BE_LOCKCTL;

/// A service that passes the preflight checks, and then grants nothing.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Dead {
    /// It refuses connections, so no request can have had an effect.
    Refusing,
    Silent,
    /// It still responds to `inspect`, and reports each lock as free.
    Loading,
}

impl Dead {
    fn fail<T>(self) -> Result<T> {
        let error = |message| Error::new(ErrorKind::Unavailable, message);
        Err(match self {
            Self::Refusing => error("connection refused")
                .with_source(io::Error::from(io::ErrorKind::ConnectionRefused))
                .without_effect(),
            Self::Silent => error("no answer"),
            Self::Loading => error("it is loading its data").without_effect(),
        })
    }
}

#[async_trait]
impl Backend for Dead {
    fn capabilities(&self) -> Capabilities {
        Capabilities::new(Scope::Network, "nothing")
    }

    async fn preflight(&self, _: Duration) -> Vec<Finding> {
        vec![Finding::good("connection", "accepted")]
    }

    async fn try_acquire(&self, _: &Claim) -> Result<Attempt> {
        self.fail()
    }

    async fn extend(&self, _: &Claim) -> Result<Extension> {
        self.fail()
    }

    async fn release(&self, _: &Claim) -> Result<Release> {
        self.fail()
    }

    async fn inspect(&self, _: &LockName) -> Result<Option<Holder>> {
        if *self == Self::Loading { Ok(None) } else { self.fail() }
    }
}

/// Runs `lockctl run --wait WAIT` on the service at `url`.
fn run_with_wait(url: &str, wait: &str) -> Output {
    let mut lockctl = Command::new(std::env::current_exe().expect("this program has a path"));
    // `connect_timeout` limits the retries after a transient error.
    let config = json!({ "url": url, "connect_timeout": "200ms" }).to_string();
    lockctl.args(["run", "a", "--wait", wait, "--", "true"]).env("LOCK_CONFIG", config).env(BE_LOCKCTL, "");
    lockctl.env_remove("LOCK_URL");
    lockctl.output().expect("this program can be started again")
}

/// lockctl also exits immediately: it would print a second line if its clean-up had timed out.
pub(super) async fn a_refused_request_leaves_nothing_to_report() {
    let done = run_with_wait("refusing:", "100ms");
    let stderr = String::from_utf8_lossy(&done.stderr);
    assert_eq!((done.status.code(), stderr.lines().count()), (Some(69), 1), "{stderr}");
    assert!(stderr.contains("connection refused"), "{stderr}");
}

pub(super) async fn a_possible_effect_is_reported() {
    let done = run_with_wait("silent:", "100ms");
    let stderr = String::from_utf8_lossy(&done.stderr);
    assert_eq!(done.status.code(), Some(69), "{stderr}");
    assert!(stderr.contains("may still have a claim on lock \"a\""), "{stderr}");
}

pub(super) async fn a_wait_for_a_free_lock_reports_the_obstacle() {
    let done = run_with_wait("loading:", "5s");
    let stderr = String::from_utf8_lossy(&done.stderr);
    assert_eq!(done.status.code(), Some(69), "{stderr}");
    assert!(
        stderr.starts_with("lockctl: still waiting, although the lock is free: lock \"a\": it is loading its data"),
        "{stderr}"
    );
}

/// Adds a scheme for each way in which a service can be dead.
pub(super) fn with_dead_services(schemes: Schemes) -> Schemes {
    let dead = |dead: Dead| move |url: &LockUrl| url.settings().finish().map(|()| dead);
    let schemes = schemes.with("refusing", dead(Dead::Refusing)).with("silent", dead(Dead::Silent));
    schemes.with("loading", dead(Dead::Loading))
}
