use std::os::unix::fs::PermissionsExt;
use std::path::PathBuf;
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
    /// Returns the path of the executable, searching `PATH`, and then Debian's directories for PostgreSQL.
    ///
    /// # Errors
    ///
    /// Returns [`ServerError::Missing`] if the program is not installed.
    pub fn find(&self) -> Result<PathBuf, ServerError> {
        let executable = |path: &PathBuf| {
            path.metadata().is_ok_and(|found| found.is_file() && found.permissions().mode() & 0o111 != 0)
        };
        let places = env::var_os("PATH").unwrap_or_default();
        // An absolute path stays what it is when it is joined to another one.
        let found =
            env::split_paths(&places).chain(postgres_directories()).map(|place| place.join(self.name)).find(executable);
        found.ok_or(ServerError::Missing { program: self.name, package: self.package })
    }

    /// Returns a skip reason if the program is not installed.
    ///
    /// Always returns `None` if the `CI` environment variable is set, so that a missing program fails the tests instead
    /// of going unnoticed.
    pub fn reason_to_skip(&self) -> Option<String> {
        let in_ci = env::var("CI").is_ok_and(|ci| !matches!(ci.as_str(), "" | "0" | "false"));
        self.find().err().filter(|_| !in_ci).map(|missing| missing.to_string())
    }
}

/// Returns the directory of each installed PostgreSQL, newest first. Debian does not add them to `PATH`.
fn postgres_directories() -> impl Iterator<Item = PathBuf> {
    let versions = fs::read_dir("/usr/lib/postgresql").into_iter().flatten().flatten();
    let mut directories = Vec::from_iter(versions.map(|version| version.path().join("bin")));
    directories.sort();
    directories.into_iter().rev()
}
