//! What is in the directory: what is kept and removed, what is refused, and what is listed.

use std::fs;
use std::os::unix::fs::{PermissionsExt, symlink};
use std::path::PathBuf;
use std::time::Duration;

use lock_core::{Backend, Clock, ErrorKind, Extension, Release};
use lock_file::{FileBackend, FileConfig};

use crate::lab::*;
use nix::sys::stat::Mode;
use nix::unistd::mkfifo;

#[tokio::test]
async fn only_the_highest_record_stays() {
    let lab = Lab::new();
    let backend = lab.backend();
    for _ in 0..5 {
        let claim = claim("a/b");
        granted(backend.try_acquire(&claim).await);
        backend.extend(&for_ttl(&claim, TTL * 2)).await.unwrap();
        backend.release(&claim).await.unwrap();
    }
    assert_eq!(lab.record("a%2Fb"), lab.path("a%2Fb/0000000000000005"));
    // Only this process's life file remains.
    assert_eq!(files(&lab.path(TEMPORARIES)).len(), 1);
    backend.close().await;
    assert_eq!(files(&lab.path(TEMPORARIES)), [] as [PathBuf; 0]);
}

#[tokio::test]
async fn a_lock_that_cannot_be_read_does_not_hide_the_others_from_a_listing() {
    let lab = Lab::new();
    let backend = lab.backend();
    for lock_name in ["a", "b"] {
        granted(backend.try_acquire(&claim(lock_name)).await);
    }
    let record = lab.record("a");
    fs::remove_file(&record).unwrap();
    symlink("elsewhere", record).unwrap();
    let listed = backend.list("", None).await.unwrap().items;
    assert_eq!(listed.iter().map(|holder| holder.name.as_str()).collect::<Vec<_>>(), ["a", "b"]);
    assert!(listed[0].owner.starts_with("unknown: "), "{}", listed[0].owner);
    assert_eq!(backend.inspect(&name("a")).await.unwrap_err().kind(), ErrorKind::Denied);
}

#[tokio::test]
async fn held_locks_are_listed_in_order_in_one_pass() {
    let lab = Lab::new();
    let backend = lab.backend();
    let long = "long ".repeat(60);
    let mut names = ["a", "a/b", "A", "é", "%", "..", &long].map(ToOwned::to_owned).to_vec();
    names.extend((0..300).map(|i| format!("many/{i}")));
    for name in &names {
        granted(backend.try_acquire(&claim(name)).await);
    }
    let released = claim("b");
    granted(backend.try_acquire(&released).await);
    backend.release(&released).await.unwrap();
    fs::create_dir(lab.path("foreign directory")).unwrap();
    fs::create_dir(lab.path("empty")).unwrap();
    fs::write(lab.path("file"), "").unwrap();
    symlink("a", lab.path("link")).unwrap();

    // A second page would have to read the whole directory again.
    let page = backend.list("", None).await.unwrap();
    names.sort();
    assert_eq!(Vec::from_iter(page.items.iter().map(|holder| holder.name.as_str())), names);
    assert_eq!(page.next, None);
    assert_eq!(backend.list("many/", Some(&name("many/97"))).await.unwrap().items.len(), 2);
    assert_eq!(backend.list("long", None).await.unwrap().items.len(), 1);
    assert_eq!(backend.list("many/29", None).await.unwrap().items.len(), 11);
    assert!(backend.list("none", None).await.unwrap().items.is_empty());
}

#[tokio::test]
async fn looking_makes_no_directory_and_taking_makes_private_ones() {
    let lab = Lab::new();
    let directory = lab.path("x/y");
    let backend = FileBackend::new(FileConfig::new(&directory));
    assert!(backend.inspect(&name("a")).await.unwrap().is_none());
    assert!(backend.list("", None).await.unwrap().items.is_empty());
    assert_eq!(backend.release(&claim("a")).await.unwrap(), Release::NotHeld);
    assert_eq!(backend.extend(&claim("a")).await.unwrap(), Extension::Lost);
    assert!(!lab.path("x").exists());
    granted(backend.try_acquire(&claim("a")).await);
    for created in [lab.path("x"), directory.clone(), directory.join("a"), directory.join(TEMPORARIES)] {
        assert_eq!(fs::metadata(&created).unwrap().permissions().mode() & 0o7777, 0o700, "{created:?}");
    }
}

#[tokio::test]
async fn a_damaged_record_is_neither_held_nor_free() {
    let lab = Lab::new();
    let backend = lab.backend();
    let held = claim("a");
    let token = granted(backend.try_acquire(&held).await).token;
    let record = lab.record("a");
    let whole = fs::read(&record).unwrap();
    for length in 0..whole.len() {
        fs::write(&record, &whole[..length]).unwrap();
        let error = backend.try_acquire(&claim("a")).await.unwrap_err();
        assert_eq!(error.kind(), ErrorKind::Denied, "{length}: {error}");
        assert!(error.to_string().contains("is damaged"), "{length}: {error}");
        assert_eq!(backend.extend(&held).await.unwrap(), Extension::Lost);
        assert_eq!(backend.release(&held).await.unwrap(), Release::NotHeld);
        assert_eq!(backend.inspect(&held.name).await.unwrap().unwrap().token, Some(token));
    }
    assert_eq!(backend.force_release(&held.name, None).await.unwrap(), Release::Released);
    assert!(granted(backend.try_acquire(&claim("a")).await).token > token);
}

#[tokio::test]
async fn an_unknown_format_version_is_reported_as_a_newer_release() {
    let lab = Lab::new();
    let backend = lab.backend();
    let held = claim("a");
    granted(backend.try_acquire(&held).await);
    let record = lab.record("a");
    let renumbered = fs::read_to_string(&record).unwrap().replace("lock-file 1", "lock-file 2");
    for content in [renumbered.as_bytes(), b"lock-file 10\n\xff\0", b"lock-file 1.1\n"] {
        fs::write(&record, content).unwrap();
        let error = backend.try_acquire(&claim("a")).await.unwrap_err();
        assert_eq!(error.kind(), ErrorKind::Denied);
        let inspected = backend.inspect(&held.name).await.unwrap().unwrap();
        let listed = backend.list("", None).await.unwrap().items.remove(0);
        for message in [error.to_string(), inspected.owner, listed.owner] {
            assert!(message.contains("written by a newer release"), "{message}");
            assert!(!message.contains("force") && !message.contains("damaged"), "{message}");
        }
        assert_eq!(backend.force_release(&held.name, None).await.unwrap_err().to_string(), error.to_string());
        assert_eq!(fs::read(lab.record("a")).unwrap(), content);
    }
}

#[tokio::test]
async fn foreign_things_in_the_place_of_a_record_are_refused() {
    let lab = Lab::new();
    let backend = lab.backend();
    let held = claim("a");
    granted(backend.try_acquire(&held).await);
    let assert_denied = async |lock: &str, what: &str| {
        let error = backend.try_acquire(&claim(lock)).await.unwrap_err();
        assert_eq!(error.kind(), ErrorKind::Denied, "{what}: {error}");
    };
    let next = lab.path("a/0000000000000002");
    fs::copy(lab.record("a"), &next).unwrap();
    assert_denied("a", "a record of another generation").await;
    fs::remove_file(&next).unwrap();
    fs::create_dir(&next).unwrap();
    assert_denied("a", "a directory").await;
    fs::remove_dir(&next).unwrap();
    symlink("0000000000000001", &next).unwrap();
    assert_denied("a", "a symbolic link").await;
    fs::remove_file(&next).unwrap();
    fs::rename(lab.path("a"), lab.path("b")).unwrap();
    assert_denied("b", "a record of another lock").await;
    assert_eq!(backend.extend(&held).await.unwrap(), Extension::Lost);
}

async fn assert_refused(config: FileConfig, kind: ErrorKind, reason: &str) {
    let backend = FileBackend::new(config);
    let error = backend.try_acquire(&claim("a")).await.unwrap_err();
    assert_eq!(error.kind(), kind, "{error}");
    assert!(error.to_string().contains(reason), "{error}");
    let refused = backend.preflight(Duration::from_secs(30)).await.into_iter().find_map(|finding| finding.into_error());
    assert_eq!(refused.unwrap().kind(), kind);
}

#[tokio::test]
async fn a_directory_that_others_can_tamper_with_is_refused() {
    let lab = Lab::new();
    let directory = lab.path("d");
    fs::create_dir(&directory).unwrap();
    let chmod = |mode| fs::set_permissions(&directory, fs::Permissions::from_mode(mode)).unwrap();
    chmod(0o777);
    assert_refused(FileConfig::new(&directory), ErrorKind::Denied, "is writable by other users").await;
    chmod(0o1777);
    assert_refused(FileConfig::new(&directory), ErrorKind::Denied, "shared=true").await;
    chmod(0o755);
    granted(FileBackend::new(FileConfig::new(&directory)).try_acquire(&claim("c")).await);

    let link = lab.path("link");
    symlink(&directory, &link).unwrap();
    assert_refused(FileConfig::new(&link), ErrorKind::Denied, "symbolic link").await;
    assert_refused(FileConfig::new(link.join("")), ErrorKind::Denied, "symbolic link").await;
    assert_refused(FileConfig::new("relative"), ErrorKind::InvalidConfig, "relative").await;
    assert_refused(FileConfig::new("/proc/sys"), ErrorKind::InvalidConfig, "proc").await;
}

#[tokio::test]
async fn a_shared_directory_must_exist_and_be_sticky() {
    let lab = Lab::new();
    let directory = lab.path("");
    let chmod = |mode| fs::set_permissions(&directory, fs::Permissions::from_mode(mode)).unwrap();
    chmod(0o777);
    assert_refused(FileConfig::new(&directory).with_shared(true), ErrorKind::Denied, "lacks the sticky bit").await;
    chmod(0o1777);
    granted(FileBackend::new(FileConfig::new(&directory).with_shared(true)).try_acquire(&claim("a")).await);
    chmod(0o3770);
    granted(FileBackend::new(FileConfig::new(&directory).with_shared(true)).try_acquire(&claim("b")).await);
    assert_eq!(fs::metadata(directory.join("b")).unwrap().permissions().mode() & 0o7777, 0o3770);
    let missing = FileConfig::new(lab.path("missing")).with_shared(true);
    assert_refused(missing, ErrorKind::InvalidConfig, "install -d -m 1777").await;
}

#[tokio::test]
async fn no_error_suggests_changing_what_a_machine_relies_on() {
    let lab = Lab::new();
    let temporary = lab.path("tmp");
    let link = lab.path("link");
    fs::create_dir(&temporary).unwrap();
    fs::set_permissions(&temporary, fs::Permissions::from_mode(0o1777)).unwrap();
    symlink(&temporary, &link).unwrap();
    for path in ["/tmp".into(), "/etc/passwd".into(), "/etc/passwd/locks".into(), temporary, link] {
        let error = FileBackend::new(FileConfig::new(&path)).try_acquire(&claim("a")).await.unwrap_err().to_string();
        assert!(error.contains(path.to_str().unwrap()) && error.contains(" use a"), "{error}");
        for advice in ["chmod", "chown", "remove", "delete", "take"] {
            assert!(!error.contains(advice), "{error}");
        }
    }
}

#[tokio::test]
async fn what_killed_processes_left_behind_is_removed_in_the_end() {
    let lab = Lab::new();
    let held = claim("a");
    granted(lab.backend().try_acquire(&held).await);
    // Any test that closes a backend removes this process's pipes that have no grant.
    granted(lab.backend().try_acquire(&claim("b")).await);
    let boot = fs::read_to_string("/proc/sys/kernel/random/boot_id").unwrap();
    let now = Clock::system().now().since_boot().as_secs();
    let fresh = lab.path(&format!("{TEMPORARIES}/{}.{now}.1", boot.trim()));
    let earlier = |end| lab.path(&format!("{TEMPORARIES}/{}.0.{end}", "x".repeat(36)));
    for left in [fresh.clone(), earlier(2), lab.path(TEMPORARIES).join("junk")] {
        fs::write(left, "").unwrap();
    }
    let pipe = earlier(3);
    let pipe_in_use = earlier(4);
    for pipe in [&pipe, &pipe_in_use] {
        mkfifo(pipe, Mode::S_IRWXU).unwrap();
    }
    let user = fs::File::options().read(true).write(true).open(&pipe_in_use).unwrap();
    if IS_PORTABLE {
        user.lock().unwrap();
    }
    lab.backend().release(&held).await.unwrap();
    let left = files(&lab.path(TEMPORARIES));
    // The third file is this process's life file.
    assert!(left.len() == 3 && left.contains(&fresh) && left.contains(&pipe_in_use), "{left:?}");
}

#[tokio::test]
async fn preflight_leaves_nothing_but_the_directory() {
    let lab = Lab::new();
    let backend = FileBackend::new(FileConfig::new(lab.path("x")));
    let findings = backend.preflight(Duration::from_secs(30)).await;
    assert!(findings.iter().all(|finding| finding.error.is_none()), "{findings:?}");
    backend.close().await;
    assert!(files(&lab.path("x")).iter().all(|path| path.ends_with(".tmp") || path.ends_with(TEMPORARIES)));
    assert_eq!(files(&lab.path("x").join(TEMPORARIES)), [] as [PathBuf; 0]);
}

/// systemd-tmpfiles cleans a directory only while it has an exclusive BSD lock on it.
#[tokio::test]
async fn a_cleaner_delays_no_grant_and_is_locked_out_until_the_client_closes() {
    let lab = Lab::new();
    let backend = lab.backend();
    let claim = claim("a");
    let cleaner = fs::File::open(lab.path("")).unwrap();
    cleaner.try_lock().unwrap();
    granted(backend.try_acquire(&claim).await);
    cleaner.unlock().unwrap();
    backend.extend(&claim).await.unwrap();
    assert!(cleaner.try_lock().is_err());
    backend.release(&claim).await.unwrap();
    backend.close().await;
    cleaner.try_lock().unwrap();
}
