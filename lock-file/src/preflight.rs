use inotify::Inotify;
use lock_core::{Finding, OwnerId, Result};

use crate::config::FileConfig;
use crate::error::on_rights;
use crate::liveness::holder_life::{self as life, Subject};
use crate::storage::file_system::FileSystem;
use crate::storage::root::Root;
use crate::storage::temporaries::Temporaries;

/// Checks whether a directory is fit for locks, by doing there what a lock needs.
pub(crate) fn preflight(config: &FileConfig) -> Vec<Finding> {
    let root = match Root::open_or_create(config) {
        Ok(root) => root,
        Err(error) => return vec![Finding::refused("directory", on_rights(config, error), "")],
    };
    let mut findings = vec![Finding::good("directory", root.path().display().to_string())];
    if root.is_shared() {
        findings.push(Finding::note(
            "sharing",
            "the directory is shared",
            "any user with write access can hold any lock indefinitely",
        ));
    }
    findings.push(match try_out(&root) {
        Ok(()) => Finding::good("writing", "files can be created, hard-linked and locked"),
        Err(error) => Finding::refused("writing", on_rights(config, error), ""),
    });
    findings.push(match root.file_system {
        FileSystem::Volatile => Finding::warning(
            "file system",
            "the directory is on an in-memory file system",
            "fencing tokens restart from 1 after a reboot",
            "use a directory on disk, unless a reboot also resets the resources that check the tokens",
        ),
        _ => Finding::good("file system", "the directory persists across reboots"),
    });
    findings.push(match Inotify::init() {
        Ok(_) => Finding::good("notification", "inotify is available"),
        Err(error) => Finding::warning(
            "notification",
            format!("inotify is unavailable: {error}"),
            "waiters and holders detect changes only at their next retry or extension",
            "raise fs.inotify.max_user_instances",
        ),
    });
    findings
}

fn try_out(root: &Root<'_>) -> Result<()> {
    let temporaries = Temporaries::open(root)?;
    temporaries.try_out()?;
    // Some sandboxed kernels have no such locks.
    let subject = Subject::Grant(OwnerId::random()).within(root.path());
    life::begin(&temporaries, subject, root.clock().now())?;
    life::end(subject);
    Ok(())
}
