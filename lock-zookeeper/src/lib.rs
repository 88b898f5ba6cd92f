//! Locks on a ZooKeeper ensemble, shared by all clients that reach it and served first in, first out.
//!
//! # What it cannot do
//!
//! - It cannot stop a holder that was paused for longer than its ttl. Let the resource check the fencing token.
//! - After a restore from an older backup, two may hold one lock, and fencing tokens may repeat.
//! - Without a majority of its servers, the ensemble grants no lock, and holders lose theirs when their leases end.
//! - The ttl can't change while a lock is held. It is at most three fifths of the servers' `maxSessionTimeout`, which makes 24 s by default.
//! - Locks that share a session are lost with it.
//! - The znode paths of one client's locks are limited to 8 MiB, or about 100,000 short names.
//! - It does not exclude Curator's read/write lock, and does not support Kerberos.
//!
//! `docs/zookeeper.md` explains the server's limits, and the server settings that the guarantees assume.
//!
//! ```no_run
//! use std::time::Duration;
//!
//! use lock_core::LockClient;
//! use lock_zookeeper::{ZooKeeperBackend, ZooKeeperConfig};
//!
//! # #[tokio::main(flavor = "current_thread")]
//! # async fn main() -> lock_core::Result<()> {
//! let servers = ["one", "two", "three"].map(|host| (host, ZooKeeperConfig::DEFAULT_PORT));
//! let locks = LockClient::new(ZooKeeperBackend::new(ZooKeeperConfig::new(servers)));
//! let guard = locks.lock("orders/4711").ttl(Duration::from_secs(20)).acquire().await?;
//! println!("fencing token {}", guard.token());
//! guard.finish().await?;
//! # Ok(())
//! # }
//! ```
//!
//! # What it promises
//!
//! - Mutual exclusion, as long as the ensemble keeps its data, its leader's clock runs no faster than ours, and servers
//!   behind one address have the same `maxSessionTimeout`. That includes Curator's `InterProcessMutex` on the same
//!   node, and kazoo's `Lock` if it is made with `extra_lock_patterns=["-lock-"]`.
//! - Fencing tokens that rise across everything that the ensemble survives. A token is the transaction that created the claim's node, its `czxid`. The
//!   number at the end of the node's name can't be the token, since it starts again when the lock's node is recreated. But within one queue both
//!   have the same order, until the number overflows.
//! - A holder that loses its connection for a moment loses nothing. When a session has ended, its locks are lost for good, and their holders have been
//!   told before anybody else could get them.
//! - A holder is told at once when its node is deleted.
//!
//! # What it sends
//!
//! Each claim has one ephemeral node, `<root>/<name>/_c_<owner>-lock-<number>`, as in Curator. In names, `/`, `%` and everything beyond ASCII are
//! escaped. The node's data is `<since in ms> <pid> <host>[ <label>]`. The oldest claim has the lock, and each of the
//! others watches the node before its own.
//!
//! | call | requests |
//! | --- | --- |
//! | acquire | create a node and list the queue, at once; before that list the queue, if the claim is not allowed to queue |
//! | ask again | none if the watch has told that it is this claim's turn; otherwise write to the node and list the queue, at once |
//! | extend | write to the node |
//! | release | delete the node |
//! | inspect, a page of list | a deletion of nothing, which brings the server up to date, and reads |
//!
//! A session has one connection and a timeout of five thirds of the TTL, and closes after one TTL without use. Claims
//! whose TTLs get the same timeout share it until it is full. While one of them is next in its queue, the session
//! writes every tenth of the TTL, so the claim knows without a request how long its grant will last.
//!
//! A lost answer does no harm. ZooKeeper handles the requests of a session in order or not at all, so the next request finds whatever the one before
//! has made.
//!
//! # What it costs
//!
//! Cycles of acquire and release per second, and in brackets their share of what the plain calls reach. Measured by `cargo bench -p lock-lab --bench
//! zookeeper`, with three servers and their disks on the same two virtual processors.
//!
//! | | 1 task | 16 tasks | 256 tasks |
//! | --- | --- | --- | --- |
//! | create a node, list them, delete it | 145 (1.00) | 1050 (1.00) | 2262 (1.00) |
//! | the backend | 165 (1.09) | 978 (1.01) | 1805 (0.82) |
//! | a client on its own thread | 155 (0.94) | 975 (0.90) | 1810 (0.83) |
//! | a client on the caller's runtime | 152 (0.98) | 935 (0.96) | 1838 (0.81) |
//! | the client crate's recipe | 175 (1.08) | 1162 (1.13) | 2485 (1.00) |
//! | kazoo's `Lock` | 102 (0.58) | 250 (0.25) | 640 (0.28) |
//!
//! The client crate's recipe does not wait until its node is deleted.
//!
//! | from a release until the next one has the lock, median | after 20 ms | after 300 ms |
//! | --- | --- | --- |
//! | delete the node that the next one watches | 2.0 ms | 2.2 ms |
//! | two clients | 2.3 ms | 2.5 ms |
//! | the client crate's recipe | 2.5 ms | 2.8 ms |
//! | kazoo's `Lock` | 4.3 ms | 4.7 ms |
//!
//! # Why this client
//!
//! The backend uses the crate `zookeeper-client`. `cargo bench -p lock-lab --bench zookeeper_clients` compares it with the older `zookeeper-async` 5.0 when
//! something goes wrong:
//!
//! | what happens | `zookeeper-async` | `zookeeper-client` |
//! | --- | --- | --- |
//! | cut off with a session of 10 s, whose node goes after 10 s | says so after 20 s | says so after 4.5 s |
//! | when all is well again | is connected, and does not say that the session was lost | says that the session has expired |
//! | the server is down for 6 s | takes 5.9 s of processor time | takes 0.003 s |
//! | nothing listens at the address | says nothing, and keeps a processor busy | gives an error after 10 s |
//! | the client is dropped | its node stays | the node is gone after 0.007 s |
//!
//! Leases do not depend on what the client crate says: they end by our own clock. The backend also reconnects by
//! itself, because the crate does not report the session timeout that a reconnect negotiates.
//!
//! # Options
//!
//! | URL | configuration | default |
//! | --- | --- | --- |
//! | `zookeeper://host[:port],...` or `zk://...` | [`ZooKeeperConfig::new`] | port 2181 |
//! | `/root/of/the/locks` | [`with_root`](ZooKeeperConfig::with_root) | `/lock` |
//! | `zookeepers://...` | [`with_tls`](ZooKeeperConfig::with_tls) | |
//! | `ca=/file`, `cert=/file`, `key=/file` | [`Tls`] | the authorities that the system trusts; no certificate |
//! | `user:password@`, or `user@` and `password_file=/file` | [`with_login`](ZooKeeperConfig::with_login) | no login |
//! | `sasl=digest-md5`, with a user and a password | [`with_sasl_digest_md5`](ZooKeeperConfig::with_sasl_digest_md5) | the `digest` scheme |
//! | `acl=open` or `acl=digest` | [`with_acl`](ZooKeeperConfig::with_acl) | `digest` after a login: then only the same user can use the locks |
//!
//! Name all servers of the ensemble: a client that knows only one can't do without it. ZooKeeper has to be 3.5.3 or newer.
mod backend;
mod budget;
mod config;
mod connection;
mod containers;
mod dial;
mod ensemble;
mod error;
mod failover;
mod inspect;
mod nodes;
mod preflight;
mod protocol;
mod requests;
mod session;
mod session_timeout;
mod sessions;
mod tls;
mod tunnel;
mod watch;

pub use backend::ZooKeeperBackend;
pub use config::{Acl, ZooKeeperConfig};
pub use lock_core::Tls;
