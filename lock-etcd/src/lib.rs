//! Locks on an etcd cluster, shared by all clients that reach it and served first in, first out.
//!
//! # What it cannot do
//!
//! - It cannot stop a holder that was paused for longer than its ttl. Let the resource check the fencing token.
//! - After a restore from an older backup, two may hold one lock, and fencing tokens may repeat.
//! - Without a majority of its servers, the cluster grants no lock, and holders lose theirs when their leases end.
//! - A ttl is a whole number of seconds, and at least 2 s. After a change of leader, a lock that nobody extends lives for its whole ttl again.
//! - Before etcd 3.4.31 and 3.5.13, a leader that was paused and resumes may end locks that are held. Their holders are told.
//!
//! `docs/etcd.md` covers server versions, authentication, grpc-proxy, and a restore that keeps tokens increasing.
//!
//! ```no_run
//! use std::time::Duration;
//!
//! use lock_core::LockClient;
//! use lock_etcd::{EtcdBackend, EtcdConfig};
//!
//! # #[tokio::main(flavor = "current_thread")]
//! # async fn main() -> lock_core::Result<()> {
//! let servers = ["one", "two", "three"].map(|host| (host, EtcdConfig::DEFAULT_PORT));
//! let locks = LockClient::new(EtcdBackend::new(EtcdConfig::new(servers)));
//! let guard = locks.lock("orders/4711").ttl(Duration::from_secs(30)).acquire().await?;
//! println!("fencing token {}", guard.token());
//! guard.finish().await?;
//! # Ok(())
//! # }
//! ```
//!
//! # What it promises
//!
//! - Exclusion, as long as the cluster keeps its data and its leader's clock runs no faster than ours. That includes `etcdctl lock` and programs
//!   that use the mutex of etcd's Go client, for names without a slash: our lock `a` is their `lock/a`.
//! - Fencing tokens that rise across everything that the cluster survives. A token is the revision in which the claim's key was created, so the
//!   queue is served in the order of the tokens.
//! - One of three servers may die or hang. Holders notice nothing if their ttl is longer than an election, which takes a second or two. Claims
//!   that are made during the election wait until it is over, and up to a second more.
//! - A holder is told at once when its key is deleted, its lease revoked, or its lock taken away.
//!
//! # What it sends
//!
//! Each claim has one key, `<prefix><name>/<owner>`, under a lease of its own. A slash in a name is written as a tab. The value is `<since in ms>
//! <pid> <host>[ <label>]`. The claim whose key was created first has the lock. Keys without a lease, and keys of another form, are other people's
//! data and are ignored.
//!
//! | call | requests |
//! | --- | --- |
//! | acquire | one transaction that puts the key if it may stand there; before it a lease, if no idle one is left |
//! | ask again | keep-alive and a read of the own key and the first one, at once |
//! | extend | keep-alive and a linearizable read of the own key, at once; for a longer ttl a new lease is put on the key |
//! | release | one deletion |
//! | inspect, list | a read of the queues, and what is left of the holders' leases |
//!
//! When a lock is released, the client keeps its lease for the next lock. If more than a twentieth of the ttl has passed, the first transaction of
//! that lock renews the lease. It ends with the client.
//!
//! If a request got no answer, the release of its claim leaves a mark, `<prefix><line feed>released/<owner>`, for at least 15 minutes. Should the
//! request arrive after all, it finds the mark and does nothing.
//!
//! A renewal counts only if its answer comes while the lease is certainly alive. The server may say yes to a renewal that arrives just as the lease
//! ends, and end it anyway. So after a later answer the claim's key gets a new lease.
//!
//! At most 64 claims of one client ask at once, and fewer when the cluster answers slowly. The others wait in the client. So a crowd does not
//! overwhelm the cluster, and does not hold up extensions.
//!
//! etcd's own lock service is not used. Before 3.5.0, it grants the lock to a waiter whose lease has expired.
//!
//! # What it costs
//!
//! Cycles of acquire and release per second, and in brackets their share of what the server's own lock and unlock reach. Measured by `cargo bench
//! -p lock-lab --bench etcd`, with three servers and their disks on the same two virtual processors.
//!
//! | | 1 task | 16 tasks | 256 tasks |
//! | --- | --- | --- | --- |
//! | the server's lock and unlock, one lease for all | 255 (1.00) | 935 (1.00) | 2942 (1.00) |
//! | a transaction to put a key, another to delete it | 252 (1.00) | 895 (0.98) | 2495 (0.87) |
//! | the backend | 255 (1.04) | 1155 (1.24) | 2845 (0.99) |
//! | a client on its own thread | 248 (0.99) | 902 (0.98) | 2215 (0.81) |
//! | a client on the caller's runtime | 252 (1.03) | 1088 (1.16) | 2542 (0.92) |
//! | `etcdctl lock` | 30 (0.13) | 68 (0.08) | 218 (0.08) |
//!
//! The other clients ask all servers in turn. Ours asks the leader, which saves a hop. The shares are medians over several turns, so they differ a
//! little from the quotients.
//!
//! With a new lease for each claim, it was half of that.
//!
//! | from a release until the next one has the lock, median | after 20 ms | after 300 ms | while 100 wait |
//! | --- | --- | --- | --- |
//! | two clients | 3.7 ms | 4.3 ms | 4.8 ms |
//! | the server's lock and unlock | 44.8 ms | 4.2 ms | 3.0 ms |
//! | `etcdctl lock` | 10.7 ms | 8.0 ms | 6.7 ms |
//!
//! These figures are from etcd 3.4.23. After waiting, our client checks that its own key still exists; the server's
//! lock does so only from 3.5.0.
//!
//! **Let the servers forget their history** (`--auto-compaction-retention=1` keeps one hour). Each claim leaves a trace in the history, and for each
//! acquire the server goes through all traces of that lock, 4000 per millisecond. [`preflight`](lock_core::Backend::preflight) warns if the history is
//! never compacted.
//!
//! # Options
//!
//! | URL | configuration | default |
//! | --- | --- | --- |
//! | `etcd://host[:port],...` | [`EtcdConfig::new`] | port 2379 |
//! | `/prefix`, for keys that begin with `prefix/` | [`with_prefix`](EtcdConfig::with_prefix) | `lock/` |
//! | `prefix=text`, for keys that begin with just that, which may be nothing | [`with_prefix`](EtcdConfig::with_prefix) | |
//! | `etcds://...` | [`with_tls`](EtcdConfig::with_tls) | |
//! | `ca=/file`, `cert=/file`, `key=/file` | [`Tls`] | who the system trusts; no certificate |
//! | `tls_server_name=name` | [`Tls::with_server_name`] | the host |
//! | `tls_verify=false` | [`Tls::without_verification`] | the certificate is verified |
//! | `user:password@`, or `user@` and `password_file=/file` | [`with_login`](EtcdConfig::with_login) | no login |
//!
//! Name all servers of the cluster: a client that knows only one can't do without it. The user needs the right to read and write the keys that begin
//! with the prefix. etcd has to be 3.4 or newer.
//!
//! # How it is built
//!
//! Building the client crate requires `protoc`. With only cargo, run `cargo install --locked protox --features bin` and
//! build with `PROTOC=protox`. On Debian, the packages are `protobuf-compiler` and `libprotobuf-dev`.
mod backend;
mod concurrency_limit;
mod config;
mod connection;
mod dial;
mod error;
mod inspect;
mod key_order;
mod keys;
mod lease_requests;
mod leases;
mod member_status;
mod members;
mod preflight;
mod protocol;
mod queue;
mod stream;
mod transactions;
mod watch;

pub use backend::EtcdBackend;
pub use config::EtcdConfig;
pub use lock_core::Tls;
