use std::path::PathBuf;
use std::process::Stdio;
use std::{env, fs};

use tempfile::TempDir;
use tokio::process::Command;

use crate::support::{Done, done};

/// A home directory, which is also the working directory of its commands.
pub(super) struct Home {
    directory: TempDir,
}

impl Home {
    pub(super) fn new() -> Self {
        Self { directory: TempDir::new().unwrap() }
    }

    pub(super) fn path(&self, name: &str) -> PathBuf {
        self.directory.path().join(name)
    }

    pub(super) fn write(&self, name: &str, text: impl AsRef<[u8]>) {
        fs::create_dir_all(self.path(name).parent().unwrap()).unwrap();
        fs::write(self.path(name), text).unwrap();
    }

    pub(super) fn read(&self, name: &str) -> String {
        fs::read_to_string(self.path(name)).unwrap_or_default()
    }

    /// Runs a script that has `lockctl` on its path, no other variable of this process, and no instance metadata.
    pub(super) async fn run(&self, script: &str) -> Done {
        let lockctl = PathBuf::from(env!("CARGO_BIN_EXE_lockctl"));
        let path = format!("{}:{}", lockctl.parent().unwrap().display(), env::var("PATH").unwrap());
        let mut shell = Command::new("sh");
        shell.args(["-c", script]).current_dir(&self.directory).env_clear();
        shell.env("PATH", path).env("HOME", self.directory.path()).env("AWS_EC2_METADATA_DISABLED", "true");
        done(shell.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped()).kill_on_drop(true)).await
    }
}
