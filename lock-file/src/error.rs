//! Turns failed system calls into errors that suggest a remedy.

use std::error::Error as _;
use std::io;
use std::path::Path;

use lock_core::internal::{URL_LIMIT, shell_word, truncate};
use lock_core::{Error, ErrorKind};
use nix::errno::Errno;
use nix::sys::stat::stat;
use nix::unistd::geteuid;

use crate::config::{FileConfig, SHARED_MODE_BITS, WRITABLE_BY_OTHERS};

/// Returns the error for a failed system call, with a remedy if one is known. `action` is a verb such as "write".
pub(crate) fn io_error(action: &str, path: &Path, errno: impl Into<io::Error>) -> Error {
    let error = errno.into();
    let (kind, remedy) = match Errno::from_raw(error.raw_os_error().unwrap_or_default()) {
        // The remedy depends on whether the directory is shared, so `with_permission_advice` adds it.
        Errno::EACCES => (ErrorKind::Denied, ""),
        Errno::EPERM => (ErrorKind::Denied, "; use a directory owned by this user, on a file system with hard links"),
        Errno::EROFS => (ErrorKind::Denied, "; use a directory on a writable file system"),
        Errno::ELOOP | Errno::ENOTDIR => (
            ErrorKind::Denied,
            "; the path is a symbolic link or a file, or one of its parents is not a directory; use a directory",
        ),
        Errno::ENAMETOOLONG => (ErrorKind::InvalidConfig, "; use a shorter path"),
        // The kind is not `Unavailable`, because retrying does not free any space.
        Errno::ENOSPC | Errno::EDQUOT => (ErrorKind::Denied, "; free up disk space or quota"),
        Errno::EFBIG => (ErrorKind::Denied, "; raise the file size limit (ulimit -f)"),
        Errno::EMFILE | Errno::ENFILE => (ErrorKind::Unavailable, "; raise the open file limit"),
        _ => (ErrorKind::Unavailable, ""),
    };
    let path = truncate(&path.to_string_lossy(), URL_LIMIT);
    Error::new(kind, format!("cannot {action} {path}: {error}{remedy}")).with_source(error)
}

/// Adds a remedy to an error that was caused by `EACCES`.
pub(crate) fn with_permission_advice(config: &FileConfig, error: Error) -> Error {
    let cause = error.source().and_then(|cause| cause.downcast_ref::<io::Error>());
    if cause.and_then(io::Error::raw_os_error) != Some(Errno::EACCES as i32) {
        return error;
    }
    let remedy = if config.is_shared() {
        let path = config.directory();
        let current_mode = stat(path).map_or(0, |found| found.st_mode & SHARED_MODE_BITS);
        let is_writable_by_others = current_mode & WRITABLE_BY_OTHERS != 0;
        let mode = if is_writable_by_others { current_mode } else { 0o1777 };
        // The suggested command skips symbolic links. Any user of the directory can create a link to another user's
        // file, and `chmod` would follow it.
        format!(
            "all users of a shared directory need write access to its subdirectories and read access to its files; to \
             fix the permissions, run once as its owner: \
             find {} -type d -exec chmod {mode:o} {{}} + -o ! -type l -exec chmod 644 {{}} +",
            quoted(path)
        )
    } else {
        directory_advice(config)
    };
    Error::new(error.kind(), format!("{error}; {remedy}")).with_source(error)
}

/// Quotes a path for a shell, since an operator may run the suggested command as root.
pub(crate) fn quoted(path: &Path) -> String {
    shell_word(&path.to_string_lossy())
}

/// Returns the remedy for a directory with the wrong permissions. The remedy suggests changing them only if the
/// directory is the default lock directory. The system may rely on the permissions of any other directory.
pub(crate) fn directory_advice(config: &FileConfig) -> String {
    if config.is_shared() {
        return "create and use a dedicated lock directory: install -d -m 1777 /var/lib/locks".to_owned();
    }
    match FileConfig::default_directory() {
        Ok(default) if default == config.directory() => {
            format!(
                "fix the permissions of the default lock directory: chown {0} {1} && chmod 700 {1}",
                geteuid(),
                quoted(&default)
            )
        }
        Ok(default) => format!(
            "use another directory, or the URL file: without a path, which selects {}; to share locks between users, \
             create a dedicated directory (install -d -m 1777 /var/lib/locks) and set shared=true",
            default.display()
        ),
        Err(_) => "use a dedicated lock directory that is private to this user".to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_failure_names_the_path_and_what_to_do() {
        let error = io_error("write", Path::new("/a/b"), Errno::ENOSPC);
        assert_eq!(error.kind(), ErrorKind::Denied);
        let text = error.to_string();
        assert!(text.starts_with("cannot write /a/b: ") && text.ends_with("; free up disk space or quota"), "{text}");
        assert_eq!(io_error("open", Path::new("/a"), Errno::EACCES).kind(), ErrorKind::Denied);
    }
}
