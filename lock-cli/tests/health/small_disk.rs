//! Runs a test on a small file system, by starting this program again in a user namespace.
use std::env;
use std::process::Command;

use super::admin::run;

/// The variable with the path of the file system. It is set only in the namespace.
const DISK: &str = "SMALL_DISK";

pub(super) const FILL: &str = "! cat /dev/zero >disk/full";
pub(super) const FREE: &str = "rm disk/full";

pub(super) enum User {
    /// May mount file systems.
    Root,
    /// Is subject to permissions.
    Nobody,
}

/// Runs the only test whose name contains `test` in the namespace, and then returns `None`. In the namespace, it
/// returns the path of the file system, which is `TMPDIR`, and `disk` in the working directory.
pub(super) fn enter(test: &str, size: &str, user: User) -> Option<String> {
    if let Ok(disk) = env::var(DISK) {
        return Some(disk);
    }
    let directory = tempfile::tempdir().unwrap();
    let disk = directory.path().join("disk");
    let as_user = match user {
        User::Root => "",
        User::Nobody => "unshare --map-user=65534 --map-group=65534",
    };
    let script = format!(r#"mkdir disk; mount -t tmpfs -o size={size},mode=700 none disk; exec {as_user} "$0" "$1""#);
    let mut unshare = Command::new("unshare");
    unshare.args(["-rm", "sh", "-ec", &script]).arg(env::current_exe().unwrap()).arg(test);
    let output = unshare.current_dir(&directory).env(DISK, &disk).env("TMPDIR", &disk).output().unwrap();
    assert!(String::from_utf8_lossy(&output.stdout).contains("ok. 1 passed"), "{output:?}");
    None
}

pub(super) fn shell(commands: &str) {
    run(Command::new("sh").args(["-ec", commands]));
}
