//! A cold backup: a copy of the data directories. The servers are stopped while the copy is made or restored.
use std::path::Path;
use std::{fs, io};

use tempfile::TempDir;
use tokio::process::Command;

use crate::error::TrialResult;
use crate::servers::Servers;

#[derive(Debug)]
pub(crate) struct Backup {
    copies: TempDir,
}

impl Backup {
    /// Stops the servers, copies their data, and restarts them.
    pub(crate) async fn create(servers: &dyn Servers) -> TrialResult<Self> {
        let copies = TempDir::new()?;
        servers.save().await?;
        let stopped = stop(servers)?;
        for (index, directory) in servers.data_directories().iter().enumerate() {
            copy(directory, &copies.path().join(index.to_string())).await?;
        }
        servers.restart(&stopped).await?;
        Ok(Self { copies })
    }

    /// Stops the servers, replaces their data, and restarts them.
    pub(crate) async fn restore(&self, servers: &dyn Servers) -> TrialResult {
        let stopped = stop(servers)?;
        for (index, directory) in servers.data_directories().iter().enumerate() {
            fs::remove_dir_all(directory)?;
            copy(&self.copies.path().join(index.to_string()), directory).await?;
        }
        servers.restart(&stopped).await
    }
}

/// Kills the servers that store locks, and returns their indexes.
fn stop(servers: &dyn Servers) -> TrialResult<Vec<usize>> {
    let indexes = Vec::from_iter(0..servers.data_servers());
    for server in &indexes {
        servers.kill(*server)?;
    }
    Ok(indexes)
}

async fn copy(from: &Path, to: &Path) -> io::Result<()> {
    let output =
        Command::new("cp").args(["-a", "--sparse=always"]).args([from, to]).kill_on_drop(true).output().await?;
    if !output.status.success() {
        return Err(io::Error::other(String::from_utf8_lossy(&output.stderr).into_owned()));
    }
    Ok(())
}
