//! Locks in a directory of one host, without any server.
//!
//! # What it cannot do
//!
//! - It excludes the processes of one host only. A directory on a network file system is refused, not trusted.
//! - Two users do not exclude each other by default: each has a directory of its own.
//! - It cannot stop a holder that was paused for longer than its ttl. Let the resource check the fencing token.
//! - Whoever can write to the directory, or replace it, can break its locks: hold them for ever, or remove their records.
//! - Waiters are served in no order. In a shared directory an acquire takes as long as a write that reaches the disk.
//!
//! ```
//! use std::time::Duration;
//!
//! use lock_core::LockClient;
//! use lock_file::{FileBackend, FileConfig};
//!
//! # #[tokio::main(flavor = "current_thread")]
//! # async fn main() -> lock_core::Result<()> {
//! # let temporary = tempfile::tempdir().expect("there is room");
//! # let directory = temporary.path().join("locks");
//! let locks = LockClient::new(FileBackend::new(FileConfig::new(directory)));
//! let guard = locks.lock("orders/4711").ttl(Duration::from_secs(30)).acquire().await?;
//! println!("fencing token {}", guard.token());
//! guard.finish().await?;
//! # Ok(())
//! # }
//! ```
//!
//! # What it promises
//!
//! - Exclusion among all who use the directory, even if processes are killed or stopped at any instruction: nobody ever
//!   waits inside an operating system's lock, and no file is ever seen half-written.
//! - A grant that nobody extends ends within a millisecond after its deadline. It is counted on the boot-time clock, which goes on while the machine
//!   sleeps and can't be set.
//! - When a process ends without giving its locks back, they are free at once. Its child processes count as a part of it, since they may go on with the
//!   work; then the lock is free when they have ended too, or at its deadline.
//! - A held lock survives a full disk: an extension writes nothing. A new lock needs room for its record, and says so.
//! - Fencing tokens that rise across crashes and reboots. A token is on disk before it is given out, or it is one of a thousand that were reserved there;
//!   after a reboot the rest of them is skipped. This relies on a file system that keeps the order of changes in a directory when the machine crashes, as
//!   journaling file systems do. If the file system lives in memory, tokens start again after a reboot, and
//!   [`preflight`](lock_core::Backend::preflight) warns of that.
//! - A reboot frees all locks, since no holder survives it. A record that may come from another machine is refused
//!   until it is force-released. `docs/connecting.md` covers containers with their own host names and time namespaces.
//!
//! # What it does with files
//!
//! Each lock has a directory of its own within the configured one, named after the lock: `orders%2F4711`. Letters, digits and `-_.+=,:@` stand for
//! themselves, everything else is written as `%XX`. A name that would be longer than 140 bytes becomes `%sha256-` and a hash. In the directory there is one
//! file for each generation, such as `0000000000000007`: the record of a grant, whose number is the fencing token. The highest one counts.
//!
//! | call | on disk |
//! | --- | --- |
//! | acquire | list, read the clock, read the highest record and until when the kernel knows of its holder. Where it is free: let the kernel know of this one, write a record in `.tmp`, link it as the next generation (fails where one is), list again and compare the predecessor's inode, unlink the lower ones. Unless its token is reserved, fdatasync before the link and fsync the directory after it. Else mark the own record free and start over |
//! | extend | the same look; tell the kernel the new deadline; read the clock and list again |
//! | release | the same look; write the one digit that says that the record is free |
//! | take away | the same look; link a free record as the next generation |
//! | inspect, list | the same look |
//! | watch | the same look. Each waiter stands in a queue with a pipe in `.waiting`, and waits for the end of the pipe before it. The first one has inotify on the lock's directory, and waits for the end of the holder's pipe too |
//!
//! What the kernel knows of a grant is a lock on one byte of a pipe in `.tmp`. Each process that holds locks has such a pipe open, and its children inherit
//! it. The record names the pipe, and a range of 2^41 bytes that belongs to this grant. The position of the locked byte says in which millisecond since
//! the boot the grant ends. `lockctl inspect` reads it, and `cat /proc/locks` shows it.
//! In a time namespace, names in `.tmp` end in `.offset` and the offset of the boot-time clock in nanoseconds.
//!
//! The first grant of a lock also fsyncs the directory above, so that the lock's own directory survives a crash. A refused acquire writes nothing.
//!
//! A record whose token was reserved need not reach the disk, so a crash of the machine may leave it torn. `.synced` is a second name of the last record
//! that did reach the disk. If that is from an earlier boot, so is the torn one, and nobody holds the lock. Otherwise a torn record is refused until it is
//! released by force.
//!
//! What stays: the highest record of each lock and `.synced`, about 400 bytes each, because they remember the last token. Remove a lock's directory only if
//! nobody uses the lock and its tokens may start again at 1. A process that was killed may leave files in `.tmp` and `.waiting`; others remove them once
//! nobody has them open.
//!
//! # Options
//!
//! | URL | configuration | default |
//! | --- | --- | --- |
//! | `file:` | [`FileConfig::default_directory`] | root: `/var/lib/lockctl`, others: `~/.local/state/lockctl`, taken from the user database and never from the environment, so that cron, ssh and sudo agree |
//! | `file:/path` | [`FileConfig::new`] | |
//! | `shared=true` | [`FileConfig::with_shared`] | `false`: a directory that others may write is refused |
//!
//! The directory is made with mode 0700. It must belong to this user or to root, must not be a symbolic link, and must be on a file system of this host.
//! The directories above it are not checked: whoever can change one of them can put another one in its place.

#[cfg(not(all(target_os = "linux", target_pointer_width = "64")))]
compile_error!(
    "lock-file needs a 64-bit Linux: its boot-time clock, its boot id, inotify, and file offsets that hold a moment"
);

mod backend;
mod claims;
mod clock_id;
mod config;
mod directory_name;
mod error;
mod file_system;
mod generation;
mod holder_life;
mod inotify;
mod inspect;
mod lock_directory;
mod lock_state;
mod locks;
mod preflight;
mod protocol;
mod queue;
mod record;
mod root;
mod temporaries;
mod time_offset;
mod watch;

pub use backend::FileBackend;
pub use config::FileConfig;
pub use holder_life::life_files;
