//! Blocking operations on paths.
use std::fs::{self, File};
use std::io::{self, ErrorKind, Write};
#[cfg(unix)]
use std::os::unix::fs::{MetadataExt, OpenOptionsExt, fchown};
use std::path::{self, Path, PathBuf};

use crate::error::{Error, Result};

/// Linux's limit on the symbolic links in one path.
const MAX_LINKS: usize = 40;

/// Returns the absolute path of a file, following symbolic links. A link thus uses the same token file as its target,
/// and a write replaces the target instead of the link.
pub(super) fn resolve(path: &Path) -> Result<PathBuf> {
    let mut path = path::absolute(path).map_err(failed(path))?;
    for _ in 0..MAX_LINKS {
        match if_exists(path.symlink_metadata()).map_err(failed(&path))? {
            Some(found) if found.is_symlink() => {
                let target = path.read_link().map_err(failed(&path))?;
                path = path.with_file_name(target);
            }
            Some(found) if !found.is_file() => break,
            _ => return Ok(path),
        }
    }
    Err(Error::Unsupported(format!("cannot fence {}: it is not a regular file", path.display())))
}

/// Replaces a file atomically and durably. `temporary` must be in the same directory as `path`, and the caller must
/// have exclusive use of it.
pub(super) fn replace(path: &Path, content: &[u8], temporary: &Path) -> io::Result<()> {
    if_exists(fs::remove_file(temporary))?;
    if let Err(error) = write_and_rename(path, content, temporary) {
        let _ = fs::remove_file(temporary);
        return Err(error);
    }
    sync_directory_of(path)
}

fn write_and_rename(path: &Path, content: &[u8], temporary: &Path) -> io::Result<()> {
    let mut file = create_like(temporary, path)?;
    file.write_all(content)?;
    file.sync_all()?;
    fs::rename(temporary, path)
}

/// Creates a file with the permissions and, if possible, the owner of `model`. If `model` does not exist, the file gets
/// the defaults.
fn create_like(path: &Path, model: &Path) -> io::Result<File> {
    let mut options = File::options();
    options.write(true).create_new(true);
    let Some(metadata) = if_exists(model.metadata())? else { return options.open(path) };
    // Other users must not be able to open the file before it has its final permissions.
    #[cfg(unix)]
    options.mode(0o600);
    let file = options.open(path)?;
    #[cfg(unix)]
    copy_ownership(&file, &metadata);
    file.set_permissions(metadata.permissions())?;
    Ok(file)
}

/// Sets the owner and the group. A process that may not change the owner can often still set the group.
#[cfg(unix)]
fn copy_ownership(file: &File, model: &fs::Metadata) {
    let result = fchown(file, Some(model.uid()), Some(model.gid()));
    if result.is_err() {
        let _ = fchown(file, None, Some(model.gid()));
    }
}

/// Makes the file's directory entry durable. Only Unix can open a directory for that.
pub(super) fn sync_directory_of(path: &Path) -> io::Result<()> {
    match path.parent() {
        Some(directory) if cfg!(unix) => File::open(directory)?.sync_all(),
        _ => Ok(()),
    }
}

pub(super) fn with_suffix(path: &Path, suffix: &str) -> PathBuf {
    let mut path = path.to_owned();
    path.as_mut_os_string().push(suffix);
    path
}

pub(super) fn if_exists<T>(result: io::Result<T>) -> io::Result<Option<T>> {
    match result {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        result => result.map(Some),
    }
}

/// Returns a function that adds `path` to an I/O error.
pub(super) fn failed(path: &Path) -> impl Fn(io::Error) -> Error {
    move |error| Error::store(io::Error::new(error.kind(), format!("{}: {error}", path.display())))
}
