//! Raw access to a lock directory, with its own copy of the released checksum and liveness formats.
use std::collections::BTreeMap;
use std::fs::{self, DirBuilder, File};
use std::os::unix::fs::DirBuilderExt;
use std::path::Path;
use std::time::Duration;

use lock_core::Clock;
use nix::fcntl::{FcntlArg, fcntl};
use nix::libc;
use nix::sys::stat::Mode;
use nix::unistd::mkfifo;
use regex::Regex;
use sha2::{Digest, Sha256};

/// The pipe in `.tmp`, and the slot in it, through which [`load`] keeps a lock held.
pub(crate) const PIPE: &str = "holder";
pub(crate) const SLOT: i64 = 3;

/// Returns a deadline, as time since boot, that outlasts a test.
pub(crate) fn deadline() -> Duration {
    Clock::system().now().since_boot() + Duration::from_secs(300)
}

/// Writes records, each with its checksum. Their holder is alive while the returned pipe is open.
pub(crate) fn load(root: &Path, records: &BTreeMap<String, String>) -> File {
    let create_parent = |path: &Path| DirBuilder::new().recursive(true).mode(0o700).create(path.parent().unwrap());
    for (name, body) in records {
        create_parent(&root.join(name)).unwrap();
        fs::write(root.join(name), with_checksum(body)).unwrap();
    }
    let path = root.join(".tmp").join(PIPE);
    create_parent(&path).unwrap();
    mkfifo(&path, Mode::S_IRUSR | Mode::S_IWUSR).unwrap();
    let pipe = File::options().read(true).write(true).open(path).unwrap();
    let byte = libc::flock {
        l_type: libc::F_WRLCK.try_into().unwrap(),
        l_whence: libc::SEEK_SET.try_into().unwrap(),
        l_start: (SLOT << 41) + i64::try_from(deadline().as_millis()).unwrap(),
        l_len: 1,
        l_pid: 0,
    };
    fcntl(&pipe, FcntlArg::F_OFD_SETLK(&byte)).unwrap();
    pipe
}

/// Reads all records, and verifies and strips their checksums.
pub(crate) fn dump(root: &Path) -> BTreeMap<String, String> {
    let children = |directory: &Path| fs::read_dir(directory).unwrap().map(|entry| entry.unwrap().path());
    let mut records = BTreeMap::new();
    for lock in children(root).filter(|path| !path.ends_with(".tmp") && !path.ends_with(".waiting")) {
        for path in children(&lock) {
            let text = fs::read_to_string(&path).unwrap();
            let (body, _) = text.rsplit_once("check ").unwrap();
            assert_eq!(text, with_checksum(body));
            records.insert(path.strip_prefix(root).unwrap().display().to_string(), body.to_owned());
        }
    }
    records
}

fn with_checksum(body: &str) -> String {
    let covered = Regex::new(r"(?m)^(held |lasts )\d").unwrap().replace_all(body, "$1");
    let checksum: String = Sha256::digest(covered.as_bytes())[..8].iter().map(|byte| format!("{byte:02x}")).collect();
    format!("{body}check {checksum}\n")
}
