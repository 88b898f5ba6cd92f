//! File locks in a directory where old files are deleted.

use std::fs;

use tempfile::TempDir;
use tokio::process::Command;

use crate::support::{Locks, assert_refused, is_alive};

#[tokio::test]
async fn systemd_tmpfiles_does_not_delete_a_held_lock() {
    for mode in ["-x", "-s"] {
        let locks = Locks::new();
        let rules = TempDir::new().unwrap();
        let (_holder, members) = locks.holder("a", &[mode]).await;
        fs::write(locks.path("other"), "").unwrap();
        // An age of 0 applies to every file.
        let rule = rules.path().join("rule.conf");
        fs::write(&rule, format!("e {} - - - 0\n", locks.path("").display())).unwrap();
        let cleaned = Command::new("systemd-tmpfiles").arg("--clean").arg(rule).output().await.unwrap();
        assert!(cleaned.status.success() && !locks.path("other").exists(), "{cleaned:?}");
        assert_refused(&locks, &["-n"]).await;
        assert!(members.into_iter().all(is_alive));
    }
}

#[tokio::test]
async fn doctor_warns_about_a_temporary_directory_also_behind_a_link() {
    let links = TempDir::new_in(env!("CARGO_TARGET_TMPDIR")).unwrap();
    for (index, parent) in ["/tmp", "/var/tmp"].into_iter().enumerate() {
        let directory = TempDir::new_in(parent).unwrap();
        let link = links.path().join(index.to_string());
        std::os::unix::fs::symlink(&directory, &link).unwrap();
        for path in [directory.path(), &link] {
            let (finding, status) = Locks::at(format!("file:{}/locks", path.display())).diagnosis("file system").await;
            assert!(status == 1 && finding["found"].as_str().unwrap().contains(&format!("in {parent},")), "{finding}");
        }
    }
}
