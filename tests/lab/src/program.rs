use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::{env, fs};

use crate::ServerError;

/// An external program that a test depends on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Program {
    /// The name of the executable, or its absolute path.
    pub name: &'static str,
    /// The Debian package that provides it.
    pub package: &'static str,
}

impl Program {
    /// Returns the path of the executable. Searches `PATH` first, and then Debian's directories for PostgreSQL.
    ///
    /// # Errors
    ///
    /// Returns [`ServerError::Missing`] if the program is not installed.
    pub fn find(&self) -> Result<PathBuf, ServerError> {
        let search_path = env::var_os("PATH").unwrap_or_default();
        let directories = env::split_paths(&search_path).chain(postgres_directories());
        // `join` ignores the directory if the name is an absolute path.
        let found = directories.map(|directory| directory.join(self.name)).find(|path| is_executable(path));
        found.ok_or(ServerError::Missing { program: self.name, package: self.package })
    }

    /// Returns a skip reason if the program is not installed.
    ///
    /// Always returns `None` if the `CI` environment variable is set, so that a missing program fails the tests instead
    /// of going unnoticed.
    pub fn reason_to_skip(&self) -> Option<String> {
        let in_ci = env::var("CI").is_ok_and(|ci| !matches!(ci.as_str(), "" | "0" | "false"));
        if in_ci {
            return None;
        }
        self.find().err().map(|missing| missing.to_string())
    }
}

fn is_executable(path: &Path) -> bool {
    path.metadata().is_ok_and(|metadata| metadata.is_file() && metadata.permissions().mode() & 0o111 != 0)
}

/// Returns the directory of each installed PostgreSQL, newest first. Debian does not add them to `PATH`.
fn postgres_directories() -> Vec<PathBuf> {
    let Ok(versions) = fs::read_dir("/usr/lib/postgresql") else { return Vec::new() };
    let mut directories = Vec::from_iter(versions.flatten().map(|version| version.path().join("bin")));
    directories.sort();
    directories.reverse();
    directories
}
