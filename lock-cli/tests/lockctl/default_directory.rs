//! Tests of the default service, kept away from the user's real lock directory.

use std::fs;

use tokio::process::Command;

use crate::support::{Locks, done};

/// Returns a shell command for a lockctl whose default directory is private to `locks`, or `None` if the system does
/// not permit that.
///
/// The default directory ignores the environment on purpose, so this needs a mount namespace.
pub(crate) async fn isolated_lockctl(locks: &Locks) -> Option<String> {
    let private = locks.path("var-lib");
    fs::create_dir(&private).unwrap();
    let lockctl = format!(
        r#"unshare --map-root-user --mount sh -c 'mount --bind "$0" /var/lib && exec "$@"' '{}' '{}'"#,
        private.display(),
        env!("CARGO_BIN_EXE_lockctl"),
    );
    let probe = Command::new("sh").args(["-c", &format!("{lockctl} --version")]).output().await.unwrap();
    if probe.status.success() { Some(lockctl) } else { None }
}

#[tokio::test]
async fn a_command_inherits_the_default_url() {
    let locks = Locks::new();
    let Some(lockctl) = isolated_lockctl(&locks).await else {
        return eprintln!("skipped: this user cannot create a mount namespace");
    };
    let script = format!("unset LOCK_URL LOCK_CONFIG; exec {lockctl} run a -- printenv LOCK_URL");
    assert_eq!(done(&mut locks.lockctl_after(&script, &[])).await.stdout, "file:\n");
    assert!(locks.path("var-lib/lockctl/a").is_dir());
}
