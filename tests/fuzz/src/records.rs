//! Fuzz targets for the records of Redis, Redlock, etcd, ZooKeeper and files.
use std::fs::{self, DirBuilder};
use std::io;
use std::os::unix::fs::DirBuilderExt;
use std::time::Duration;

use lock_core::{Attempt, Backend, Claim, Holder, LockName, Mode};
use lock_etcd::fuzzing as etcd;
use lock_file::{FileBackend, FileConfig};
use lock_redis::parts::StoredGrant;
use lock_zookeeper::fuzzing as zookeeper;
use sha2::{Digest, Sha256};

/// The generation under which a file record is stored.
const GENERATION: u64 = 5;

pub(crate) fn name() -> LockName {
    LockName::new("a").expect("a valid name")
}

pub(crate) fn check_holder(holder: &Holder) {
    if let Some(since) = holder.since {
        assert!(humantime::format_rfc3339(since).to_string().ends_with('Z'));
    }
}

/// Parses `input` in several ways: as a Redis or Redlock value, as the value of an etcd key or a znode, as an etcd key,
/// and as the names of znodes.
pub(crate) fn check_server_record(input: &[u8]) {
    check_holder(&StoredGrant::new(input, None).holder(name()));
    let text = String::from_utf8_lossy(input);
    if let Ok(about) = text.parse() {
        check_holder(&Holder::new(name(), zookeeper::owner(&text)).with_about(&about));
    }
    if let Some((name, owner)) = etcd::parse_key("lock/", &text, 1) {
        assert_eq!(etcd::queue_prefix("lock/", &name) + owner, text);
    }
    if let Some(name) = zookeeper::lock_name(&text) {
        assert_eq!(zookeeper::lock_path("", &name), format!("/{text}"));
    }
    let children: Vec<String> = text.split(' ').map(str::to_owned).collect();
    let (ordered, overflowed) = zookeeper::by_sequence(children.clone());
    assert_eq!(zookeeper::conflicting(&children, Mode::Exclusive).count(), ordered.len() + overflowed.len());
    assert!(ordered.iter().all(|node| zookeeper::owner(node).len() < node.len()));
}

/// Stores `body` as a lock's record, with a valid checksum, and then calls the file backend on that lock. A call may
/// fail, but must not reuse a fencing token.
pub(crate) fn check_file_record(body: &[u8]) -> io::Result<()> {
    let temporary = tempfile::tempdir()?;
    let root = temporary.path().join("locks");
    DirBuilder::new().recursive(true).mode(0o700).create(root.join("a"))?;
    fs::write(root.join(format!("a/{GENERATION:016}")), with_checksum(body))?;
    let backend = FileBackend::new(FileConfig::new(root).with_calls_in_place(true));
    tokio::runtime::Builder::new_current_thread().enable_all().build()?.block_on(async {
        if let Ok(Some(holder)) = backend.inspect(&name()).await {
            check_holder(&holder);
        }
        let _ = backend.force_release(&name(), None).await;
        let mut claim = Claim::new(name(), Duration::from_secs(10));
        if let Ok(Attempt::Granted(grant)) = backend.try_acquire(&claim).await {
            assert!(grant.token.as_u64() > GENERATION, "{grant:?}");
            claim.token = Some(grant.token);
        }
        let _ = backend.release(&claim).await;
        backend.close().await;
    });
    Ok(())
}

/// Returns `body` followed by its checksum line. Like the file backend, it leaves the one digit after `held` and the
/// one after `lasts` out of the checksum.
fn with_checksum(body: &[u8]) -> Vec<u8> {
    let is_covered = |at: &usize| !body[..*at].ends_with(b"\nheld ") && !body[..*at].ends_with(b"\nlasts ");
    let covered: Vec<u8> = (0..body.len()).filter(is_covered).map(|at| body[at]).collect();
    let checksum: String = Sha256::digest(covered)[..8].iter().map(|byte| format!("{byte:02x}")).collect();
    [body, format!("check {checksum}\n").as_bytes()].concat()
}
