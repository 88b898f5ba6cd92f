use lock_lab::Server;
use tempfile::TempDir;

use crate::servers::{Access, Servers};

impl Servers for TempDir {
    fn all(&self) -> &[Server] {
        &[]
    }

    fn url(&self, _: &Access) -> String {
        format!("file:{}/locks", self.path().display())
    }
}
