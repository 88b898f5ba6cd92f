//! A shell with `lockctl` on its path, in a temporary directory.
use std::os::unix::fs::symlink;
use std::path::Path;
use std::time::Duration;
use std::{env, fs};

use lock_lab::PATIENCE;
use tempfile::TempDir;
use tokio::process::Command;

use super::version::Version;
use super::within;

pub(crate) struct Shell {
    directory: TempDir,
}

impl Shell {
    pub(crate) fn new() -> Self {
        Self::with_lockctl(Version::Current)
    }

    pub(crate) fn with_lockctl(version: Version) -> Self {
        let directory = TempDir::new().unwrap();
        symlink(version.binary(), directory.path().join("lockctl")).unwrap();
        Self { directory }
    }

    pub(crate) fn directory(&self) -> &Path {
        self.directory.path()
    }

    /// Returns the URL of a lock directory, which scripts have as `$LOCAL`.
    pub(crate) fn local_url(&self) -> String {
        format!("file:{}/locks", self.directory.path().display())
    }

    pub(crate) fn write(&self, name: &str, contents: impl AsRef<[u8]>) {
        fs::write(self.directory.path().join(name), contents).unwrap();
    }

    /// Runs `script` with `argument` as `$1`, and returns its status and both of its outputs.
    pub(crate) async fn run(&self, script: &str, argument: &str) -> (i32, String) {
        self.run_within(PATIENCE, script, argument).await
    }

    /// Like [`run`](Self::run), for a long script.
    pub(crate) async fn run_within(&self, limit: Duration, script: &str, argument: &str) -> (i32, String) {
        let mut shell = Command::new("sh");
        shell.args(["-c", &format!("exec 2>&1; ulimit -v 1000000; {script}"), "sh", argument]);
        shell.env_clear().env("PATH", format!("{}:{}", self.directory.path().display(), env::var("PATH").unwrap()));
        shell
            .env("HOME", self.directory.path())
            .env("LOCAL", self.local_url())
            .current_dir(&self.directory)
            .kill_on_drop(true);
        let output = within(limit, shell.output()).await.unwrap();
        (output.status.code().unwrap_or(-1), String::from_utf8(output.stdout).unwrap())
    }

    /// Asserts the status of `script` and a part of its output, and returns the output.
    pub(crate) async fn expect(&self, script: &str, argument: &str, status: i32, part: &str) -> String {
        let (actual, output) = self.run(script, argument).await;
        assert!(
            actual == status && output.contains(part),
            "{script}, with {argument:.200}: expected {status} and {part:?}, got {actual} and {output:.1000}"
        );
        output
    }

    /// Tries to acquire the lock `job` at `url`.
    pub(crate) async fn acquire(&self, url: &str, status: i32, part: &str) -> String {
        self.expect(r#"LOCK_URL="$1" lockctl run -n job true"#, url, status, part).await
    }
}
