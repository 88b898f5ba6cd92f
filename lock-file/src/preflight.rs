use std::path::Path;

use lock_core::{Finding, OwnerId, Result, Weakness};

use crate::config::FileConfig;
use crate::error::with_permission_advice;
use crate::liveness::life_file::{self, Subject};
use crate::platform::{self, CLEANED_DIRECTORIES};
use crate::storage::root::Root;
use crate::storage::temporaries::Temporaries;
use crate::waiting::Watcher;

/// Checks that a directory is suitable for locks, by trying the operations that a lock needs.
pub(crate) fn preflight(config: &FileConfig) -> Vec<Finding> {
    let root = match Root::open_or_create(config) {
        Ok(root) => root,
        Err(error) => return vec![Finding::refused("directory", with_permission_advice(config, error), "")],
    };
    let mut findings = vec![Finding::good("directory", root.path().display().to_string())];
    if root.is_shared() {
        findings.push(Finding::note(
            "sharing",
            "the directory is shared",
            "any user with write access can hold any lock indefinitely",
        ));
    }
    findings.push(match check_file_operations(&root) {
        Ok(()) => Finding::good("writing", "files can be created, hard-linked and locked"),
        Err(error) => Finding::refused("writing", with_permission_advice(config, error), ""),
    });
    findings.push(check_persistence(&root));
    findings.push(Watcher::preflight());
    findings.extend(platform::findings());
    findings
}

/// Warns if a reboot or a cleanup job may delete the directory, which would reset the fencing tokens.
fn check_persistence(root: &Root<'_>) -> Finding {
    let is_volatile = root.file_system.is_volatile;
    let warning = match cleaned_ancestor(root.path()) {
        Some(ancestor) => Finding::warning(
            "file system",
            format!("the directory is in {ancestor}, where systems delete files that are old, or at a reboot"),
            "fencing tokens can restart from 1, and periodic jobs can run again; a cleaner other than \
             systemd-tmpfiles can also delete a held lock",
            "stop all clients, and move the directory to a permanent place on disk, such as /var/lib",
        ),
        None if is_volatile => Finding::warning(
            "file system",
            "the directory is on an in-memory file system",
            "fencing tokens restart from 1 after a reboot",
            "use a directory on disk, unless a reboot also resets the resources that check the tokens",
        ),
        None => return Finding::good("file system", "the directory persists across reboots"),
    };
    if is_volatile {
        warning.with_weakness(Weakness::TokenReset)
    } else {
        warning.with_possible_weakness(Weakness::TokenReset)
    }
}

/// Returns the entry of `CLEANED_DIRECTORIES` that contains `directory`, after resolving symbolic links.
fn cleaned_ancestor(directory: &Path) -> Option<&'static str> {
    let directory = directory.canonicalize().ok()?;
    let is_ancestor = |path: &str| Path::new(path).canonicalize().is_ok_and(|real| directory.starts_with(real));
    CLEANED_DIRECTORIES.iter().copied().find(|path| is_ancestor(path))
}

fn check_file_operations(root: &Root<'_>) -> Result<()> {
    let temporaries = Temporaries::open(root)?;
    temporaries.check_hard_links()?;
    // Publish a trial deadline. Deadlines are stored as file locks, which some sandboxed kernels do not support.
    let subject = Subject::Grant(OwnerId::random()).within(root.path());
    life_file::publish_deadline(&temporaries, subject, root.clock().now())?;
    life_file::remove_deadline(subject);
    Ok(())
}
