//! lockctl: run a command under a lock.
//!
//! # What it cannot do
//!
//! - It cannot make sure that the command has the lock: no lock with a time limit can. Hand `LOCK_TOKEN` to the resource, and
//!   let the resource refuse an older one.
//! - It ends everything that the command has started, except what belongs to another user (`sudo` in the command): run
//!   `sudo lockctl run`, not `lockctl run ... sudo`. When the command ends by itself, what has left its session (`setsid`, a daemon)
//!   lives on without the lock.
//! - Nothing ends the command while lockctl and its watchdog are both killed with SIGKILL, or stopped, or one killed and
//!   one stopped. Either of them does it alone.
//! - It keeps the lock of a command that is suspended with Ctrl-Z only for the rest of its ttl, and ends the command before that is over.
//! - It needs Linux: a clock that counts the time asleep, and `/proc`.
//!
//! The binary is [`main_with`] and the schemes that [`lock_config`] knows. A lockctl with one more is as short:
//!
//! ```no_run
//! fn main() -> std::process::ExitCode {
//!     let schemes = lock_config::Schemes::builtin(); // .with("postgres", ...)
//!     lock_cli::main_with(schemes)
//! }
//! ```
//!
//! The features `etcd`, `redis`, `redlock` and `zookeeper`, all on by default, are those of [`lock_config`], and `conformance` is
//! `lockctl conformance`. Without them lockctl is built in a quarter of the time, for locks on this host. Outside of this project's directory `etcd` takes protoc to build.
//!
//! `lockctl run` consists of two processes. The first holds the lock. The second, the watchdog, is the same program
//! started again: it starts the command as the leader of a process group of its own, is told every new deadline of the lease
//! through a socket, and ends the command with all that it has started before the deadline comes, when the lock is lost, and when
//! the first process is gone. So the command ends in time even if the first process is stopped, killed or starved.

mod args;
mod commands;
mod config_file;
mod exit;
mod holder;
mod metrics;
mod nested;
mod output;
mod program;
mod run;
mod service;
mod usage;
mod watchdog;

pub use program::main_with;
