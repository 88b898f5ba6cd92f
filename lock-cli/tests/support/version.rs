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

/// Returns the URL for a release. With PostgreSQL's default `sslmode`, 0.1.1 and 0.1.2 seed TLS's random generator on a
/// thread that can abort their exit.
pub(crate) fn without_tls(url: String) -> String {
    if url.starts_with("postgres://") { url + "?sslmode=disable" } else { url }
}
