use std::path::{Path, PathBuf};
use std::process::Command;
use std::{fs, io};

/// Installs a Python package and its dependencies from PyPI, and returns the directory to use as `PYTHONPATH`.
///
/// The installation is cached under `place`, typically `env!("CARGO_TARGET_TMPDIR")`.
///
/// # Errors
///
/// Returns a skip reason if the installation fails, for example because Python or PyPI is unavailable.
pub fn python_package(package: &str, version: &str, place: impl AsRef<Path>) -> Result<PathBuf, String> {
    let cache = place.as_ref();
    let directory = cache.join(format!("{package}-{version}"));
    if !directory.exists() {
        install(&format!("{package}=={version}"), cache, &directory)
            .map_err(|error| format!("cannot install {package} {version} with python3 and pip: {error}"))?;
    }
    Ok(directory)
}

/// Installs into a temporary directory in `cache`, and renames that to `destination`, so that a concurrent test never
/// sees a partial installation.
fn install(requirement: &str, cache: &Path, destination: &Path) -> io::Result<()> {
    let staging = tempfile::tempdir_in(cache)?;
    let status = Command::new("python3")
        .args(["-m", "pip", "install", "--quiet", "--disable-pip-version-check", "--root-user-action=ignore"])
        .arg("--target")
        .arg(staging.path())
        .arg(requirement)
        .status()?;
    if !status.success() {
        return Err(io::Error::other(status.to_string()));
    }

    match fs::rename(staging.path(), destination) {
        // Another test has installed the package in the meantime.
        Err(_) if destination.exists() => Ok(()),
        result => result,
    }
}
