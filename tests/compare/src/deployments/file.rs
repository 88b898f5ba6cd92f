use std::net::SocketAddr;
use std::path::PathBuf;

use lock_lab::Server;
use tempfile::TempDir;

use super::Deployment;
use crate::error::{TrialError, TrialResult};
use crate::servers::Servers;

pub(super) const DEPLOYMENT: Deployment = Deployment {
    name: "file",
    about: "lock files in a local directory",
    program: None,
    start: || Box::pin(async { Ok(Box::new(Directory { root: TempDir::new()? }) as _) }),
};

#[derive(Debug)]
struct Directory {
    root: TempDir,
}

impl Servers for Directory {
    fn all(&self) -> &[Server] {
        &[]
    }

    fn url(&self, _: &[SocketAddr]) -> String {
        format!("file:{}", self.root.path().join("locks").display())
    }

    fn set_clock_offset(&self, _: usize, _: i64) -> TrialResult {
        Err(TrialError::NotApplicable("it has no server"))
    }

    fn data_directories(&self) -> Vec<PathBuf> {
        vec![self.root.path().join("locks")]
    }
}
