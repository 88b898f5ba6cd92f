//! What 37a5ff3 offered beyond 064b90e and still works. `docs/compatibility.md` lists what does not.
#![cfg(test)]
#![allow(deprecated, reason = "released programs keep using deprecated items")]

use std::borrow::Cow;
use std::process::ExitCode;
use std::sync::Arc;
use std::time::Duration;

use lock_config::Schemes;
use lock_conformance::Suite;
use lock_core::{
    Attempt, Backend, Capabilities, Ceiling, Claim, Extension, FencingToken, Holder, LeaseState, LockClient, LockGuard,
    LockName, MemoryBackend, Mode, OwnerId, Release, Result, Scope, TestLocks, TtlPer, async_trait,
};

const _: fn(&LockGuard) -> &LockName = LockGuard::name;
const _: fn(&LockGuard) -> OwnerId = LockGuard::owner;
const _: fn(&LockGuard) -> FencingToken = LockGuard::token;
const _: fn(&LockGuard) -> Duration = LockGuard::ttl;
const _: fn(&LockGuard) -> Duration = LockGuard::remaining;
const _: fn(&LockGuard) -> bool = LockGuard::is_held;
const _: fn(&LockGuard) -> LeaseState = LockGuard::state;

#[derive(Debug, Default)]
struct SessionBackend(MemoryBackend);

#[async_trait]
impl Backend for SessionBackend {
    fn capabilities(&self) -> Capabilities {
        let mut capabilities: Capabilities = Capabilities::new(Scope::Process, "all clients are in one process");
        capabilities.ceiling = Ceiling::Session;
        capabilities
    }

    async fn try_acquire(&self, claim: &Claim) -> Result<Attempt> {
        self.0.try_acquire(claim).await
    }

    async fn extend(&self, claim: &Claim) -> Result<Extension> {
        self.0.extend(claim).await
    }

    async fn release(&self, claim: &Claim) -> Result<Release> {
        self.0.release(claim).await
    }

    async fn inspect(&self, name: &LockName) -> Result<Option<Holder>> {
        self.0.inspect(name).await
    }
}

#[test]
fn a_claim_is_exclusive() {
    let mode: Mode = Claim::new("a".parse().unwrap(), Duration::from_secs(1)).mode;
    assert_eq!([mode, Mode::default()], [Mode::Exclusive; 2]);
}

#[test]
fn a_session_declared_as_ceiling_takes_effect() {
    let builder = LockClient::builder(SessionBackend::default());
    assert_eq!(builder.capabilities().ttl_per, TtlPer::Session);
    assert_eq!(builder.build().capabilities().ttl_per, TtlPer::Session);
    let json = serde_json::to_value(SessionBackend::default().capabilities()).unwrap();
    assert_eq!([&json["ceiling"], &json["ttl_per"]], ["session"; 2]);
}

#[tokio::test]
async fn a_url_may_be_any_standard_string_type() {
    let schemes: Schemes = Schemes::builtin();
    let url: &Cow<'_, str> = &Cow::Borrowed("memory:");
    assert!(schemes.connect(url).await.is_ok());
    assert!(schemes.builder(url).is_ok());
    assert!(schemes.builder(&Box::<str>::from("memory:")).is_ok());
    assert!(schemes.builder(&Arc::<str>::from("memory:")).is_ok());
    assert!(["memory:"].iter().all(|url: &&str| schemes.builder(url).is_ok()));
}

#[tokio::test(start_paused = true)]
async fn the_memory_backend_grants_a_ttl_of_10_ms() {
    let ttl: Duration = Duration::from_millis(10);
    assert_eq!(MemoryBackend::new().capabilities().ttl_min, ttl);
    let client: LockClient = TestLocks::new().client();
    assert_eq!(client.lock("a").ttl(ttl).acquire().await.unwrap().ttl(), ttl);
}

#[test]
fn pinned_skips_are_accepted() {
    let check = |pins: &[&str]| {
        let suite: Suite = Suite::new("session", SessionBackend::default).with_expected_skips(pins.iter().copied());
        suite.run_with(["conformance", "--logfile=/dev/null", "suite::"].map(Into::into))
    };
    let pins: Vec<&str> = include_str!("skips.txt").lines().collect();
    assert_eq!(check(&pins), ExitCode::SUCCESS);
    assert_ne!(check(&pins[1..]), ExitCode::SUCCESS);
}
