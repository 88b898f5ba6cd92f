//! A program that adds a deployment through `main_with`.
use std::fs;
use std::net::SocketAddr;
use std::process::ExitCode;

use lock_compare::{Deployment, Servers, TrialResult};
use lock_config::Scheme;
use lock_core::{
    Attempt, Backend, Capabilities, Claim, Extension, Holder, LockName, Release, Restart, Result, async_trait,
};
use lock_lab::{REDIS, Server, WallClocks, redis};
use lock_redis::{RedisBackend, RedisConfig};
use tempfile::TempDir;
use tokio::process::Command;

/// The variable that makes this program run [`main`] instead of the tests.
pub(crate) const IS_ADDED: &str = "LOCK_TEST_ADDED_DEPLOYMENT";

pub(crate) fn main() -> ExitCode {
    let start = || {
        Box::pin(async {
            let servers = [Server::start(redis).await?];
            Ok(Box::new(Misconfigured { servers, clocks: WallClocks::new(1)? }) as Box<dyn Servers>)
        }) as _
    };
    let deployment = Deployment { name: "own", about: "", program: Some(REDIS), start };
    let scheme = Scheme::new("own", |url| {
        let url = url.to_string().replacen("own", "redis", 1).parse()?;
        Ok(ClaimsDurability(RedisBackend::new(RedisConfig::from_url(&url)?)))
    });
    lock_compare::main_with(&[deployment], &[scheme])
}

/// A server that was not started with its clock, and whose backups fail.
#[derive(Debug)]
struct Misconfigured {
    servers: [Server; 1],
    clocks: WallClocks,
}

#[async_trait]
impl Servers for Misconfigured {
    fn all(&self) -> &[Server] {
        &self.servers
    }

    fn url(&self, addresses: &[SocketAddr]) -> String {
        format!("own://{}", addresses[0])
    }

    fn clocks(&self) -> Option<&WallClocks> {
        Some(&self.clocks)
    }

    async fn save(&self) -> TrialResult {
        Err(std::io::Error::other("the disk is full").into())
    }
}

/// The Redis backend, which wrongly declares that its locks survive a restart.
#[derive(Debug)]
struct ClaimsDurability(RedisBackend);

#[async_trait]
impl Backend for ClaimsDurability {
    fn capabilities(&self) -> Capabilities {
        let mut capabilities = self.0.capabilities();
        capabilities.restart = Restart::Everything;
        capabilities
    }

    fn wrapped_backend(&self) -> Option<&dyn Backend> {
        Some(&self.0)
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

struct Run {
    status: Option<i32>,
    /// The words of the standard output, separated by single spaces.
    words: String,
    stderr: String,
    _temporary: TempDir,
}

impl Run {
    async fn with(arguments: &str) -> Self {
        let temporary = TempDir::new().unwrap();
        let mut program = Command::new(std::env::current_exe().unwrap());
        program.arg("run").args(arguments.split(' ')).env(IS_ADDED, "1").env("TMPDIR", temporary.path());
        let output = program.kill_on_drop(true).output().await.unwrap();
        let words = Vec::from_iter(str::from_utf8(&output.stdout).unwrap().split_whitespace()).join(" ");
        let stderr = String::from_utf8(output.stderr).unwrap();
        Self { status: output.status.code(), words, stderr, _temporary: temporary }
    }

    fn assert_kept_the_logs_of(&self, trial: &str) {
        let path = self.stderr.trim().strip_prefix(&format!("trial {trial} failed: its log is "));
        let path = path.unwrap_or_else(|| panic!("{}", self.stderr));
        assert!(fs::read_to_string(path).unwrap().contains("granted"));
        let server_output = fs::read_to_string(path.replace(".jsonl", "-server-1.log")).unwrap();
        assert!(server_output.contains("Ready to accept connections"), "{server_output}");
    }
}

pub(crate) async fn a_fault_that_was_not_injected_is_untested() {
    let run = Run::with("--scenarios S10,S12").await;
    assert!(run.words.contains("| own | not tested | not tested | S10:"), "{}", run.words);
    assert_eq!((run.status, run.stderr.as_str()), (Some(0), ""));
}

pub(crate) async fn a_violation_that_the_capabilities_rule_out_is_a_bug_and_keeps_its_logs() {
    let run = Run::with("--scenarios S9 --backends own,redis").await;
    assert_eq!(run.words.matches("| 2 holders").count(), 2, "{}", run.words);
    assert!(run.words.contains("BUG in S9-own: two clients held") && !run.words.contains("S9-redis"), "{}", run.words);
    run.assert_kept_the_logs_of("S9-own-1");
}

pub(crate) async fn a_trial_that_does_not_complete_keeps_its_logs() {
    let run = Run::with("--scenarios S24").await;
    assert!(run.words.contains("S24-own did not complete: the disk is full"), "{}", run.words);
    assert_eq!(run.status, Some(1));
    run.assert_kept_the_logs_of("S24-own-1");
}
