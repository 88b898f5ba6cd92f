//! The lockctl binaries under test.
use std::path::PathBuf;
use std::process::{Command, Stdio};

#[derive(Clone, Copy, Debug)]
pub(crate) enum Version {
    Current,
    /// A release, by its commit.
    Released(&'static str),
}

impl Version {
    /// Returns the path of the binary. A release is built on first use.
    pub(crate) fn binary(self) -> PathBuf {
        let Self::Released(commit) = self else { return env!("CARGO_BIN_EXE_lockctl").into() };
        let script = concat!(env!("CARGO_MANIFEST_DIR"), "/../scripts/build-release");
        let built = Command::new(script).arg(commit).stderr(Stdio::inherit()).output().unwrap();
        assert!(built.status.success(), "failed to build the lockctl of {commit}");
        String::from_utf8(built.stdout).unwrap().trim_end().into()
    }
}
