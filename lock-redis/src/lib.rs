//! Locks on one Redis or Valkey server, shared by all clients that reach it.
//!
//! # What it cannot do
//!
//! - It excludes only as long as the server keeps its memory. After a restart, a failover, a flush or an eviction the server may have forgotten a
//!   holder, and then two hold the lock.
//! - It cannot stop a holder that was paused for longer than its ttl. Let the resource check the fencing token.
//! - Tokens rise across all of that, unless the clock that makes the next token is behind by more than the time since the last one.
//! - A grant ends by the server's wall clock. If that is set forward, the next client gets the lock too early.
//! - Waiters are served in no order.
//!
//! ```no_run
//! use std::time::Duration;
//!
//! use lock_core::LockClient;
//! use lock_redis::{RedisBackend, RedisConfig};
//!
//! # #[tokio::main(flavor = "current_thread")]
//! # async fn main() -> lock_core::Result<()> {
//! let locks = LockClient::new(RedisBackend::new(RedisConfig::new("localhost", RedisConfig::DEFAULT_PORT)));
//! let guard = locks.lock("orders/4711").ttl(Duration::from_secs(30)).acquire().await?;
//! println!("fencing token {}", guard.token());
//! guard.finish().await?;
//! # Ok(())
//! # }
//! ```
//!
//! # What it promises
//!
//! - Exclusion, under the assumptions above. That includes every other client that takes a lock by `SET key value NX PX ttl` with the same key.
//! - Fencing tokens that rise across expiry, restarts, lost data and failover. A token is the server's time in microseconds, or one more than the
//!   highest token that the server or the client remembers.
//! - No call is repeated by this crate, and no connection is replaced in silence: when a connection breaks, holders check that their locks are
//!   still there.
//! - A waiter is woken by a message that the release sends. If that gets lost, if the server lets nobody subscribe, or if a lock ends without a
//!   release, the waiter notices up to 2 s later.
//!
//! # What it sends
//!
//! A lock is the key `<prefix><name>`, a plain string with an expiry: `<owner> <token> <since in ms> <pid> <host>[ <label>]`.
//!
//! There are two more kinds of keys, with a tab after the prefix. One holds the highest token, and stays. The others are marks: one for each claim that
//! was released while one of its calls might still have been on its way. They expire after 15 minutes.
//!
//! Each call is one round trip, `EVALSHA`. If the server has forgotten the script, the whole script is sent once.
//!
//! | call | commands in the script |
//! | --- | --- |
//! | acquire | `MGET`; for a free lock `TIME`, `SET`, `SET NX PX`; for a held one `PTTL`, and `PEXPIRE` if it is the claim's own |
//! | extend | `MGET`, `PTTL`, `PEXPIRE` |
//! | release, take away | `MGET`, `DEL`, `PUBLISH`; `SET PX` for the mark |
//! | inspect | `GET`, `PTTL` |
//!
//! Listing is `SCAN`, which looks at all keys of the database, and `inspect` for what it finds. A watch is `SUBSCRIBE` and `GET` over the same
//! connection. It begins only when the lock is held elsewhere, or has been held here for a moment.
//!
//! # What it costs
//!
//! Cycles of acquire and release per second, and in brackets their share of what the same scripts reach when the plain client crate sends them.
//! Measured by `cargo bench -p lock-lab --bench throughput`, with the server on the same two virtual processors.
//!
//! | | 1 task | 16 tasks | 256 tasks |
//! | --- | --- | --- | --- |
//! | `SET NX PX` and a scripted release | 14640 (1.39) | 76180 (1.93) | 144013 (2.43) |
//! | the backend's scripts, sent raw | 10420 (1.00) | 39640 (1.00) | 59013 (1.00) |
//! | the backend | 10120 (0.96) | 41153 (1.01) | 53800 (0.91) |
//! | a client on its own thread | 6633 (0.63) | 28173 (0.70) | 42013 (0.71) |
//! | a client on the caller's runtime | 9340 (0.89) | 36967 (0.93) | 45087 (0.76) |
//! | rslock | 13593 (1.30) | 78087 (1.99) | 108933 (1.81) |
//!
//! A busy server runs half as many of these scripts as of plain `SET`s. That is the price of the fencing token, which is made from the server's clock
//! and the highest token so far. The rest is what the client takes to look after each lock in a task of its own.
//!
//! From the start of a release until a waiter has the lock it takes 0.52 ms between two clients, and 0.43 ms when the same scripts and messages are sent
//! raw (median, after 20 ms of holding). After 300 ms of holding it takes 0.59 and 0.52 ms. So most of the time goes into waking idle processors. rslock,
//! which asks again at random times, takes 96 and 63 ms.
//!
//! # Options
//!
//! | URL | configuration | default |
//! | --- | --- | --- |
//! | `redis://host[:port][/database]` | [`RedisConfig::new`], [`with_database`](RedisConfig::with_database) | port 6379, database 0 |
//! | `rediss://...` | [`RedisConfig::over_tls`] | |
//! | `valkey://...`, `valkeys://...` | the same as `redis://` and `rediss://` | |
//! | `db=1` | the same as the path `/1` | |
//! | `ca=/file`, `cert=/file`, `key=/file` | [`Tls`] | the authorities that the system trusts; no certificate |
//! | `tls_server_name=name` | [`Tls::with_server_name`] | the host |
//! | `tls_verify=false` or `ssl_cert_reqs=none` | [`Tls::without_verification`] | the certificate is verified |
//! | `redis+unix:///path/of/the.sock`, `db=1` | [`RedisConfig::at_socket`] | database 0 |
//! | `user:password@` | [`with_user`](RedisConfig::with_user), [`with_password`](RedisConfig::with_password) | no login |
//! | `password_file=/file` | [`with_password_file`](RedisConfig::with_password_file) | |
//! | `prefix=app:` | [`with_prefix`](RedisConfig::with_prefix) | `lock:` |
//! | `eviction=allowed` | [`with_eviction_allowed`](RedisConfig::with_eviction_allowed) | a server that throws keys away is refused |
//!
//! The server has to be Redis 6.0 or newer, or Valkey. Sentinel, Cluster and replicas are not supported yet.
//! The manual lists the required permissions in `docs/redis.md`, and [`preflight`](lock_core::Backend::preflight)
//! checks them.
mod backend;
mod config;
mod connection;
mod dial;
mod error;
mod error_response;
mod info;
mod inspect;
mod keys;
mod liveness;
mod preflight;
mod probes;
mod protocol;
mod script;
mod server;
mod server_run;
mod settings;
mod stored_grant;
mod subscriptions;
mod watch;

pub use backend::RedisBackend;
pub use config::RedisConfig;
pub use lock_core::Tls;

/// What a backend that keeps its locks on several servers is made of: how one is reached, what its keys are called and what they say.
pub mod parts {
    pub use crate::connection::Connection;
    pub use crate::keys::Keys;
    pub use crate::protocol::{millis, patience};
    pub use crate::script::{Script, Word};
    pub use crate::server::{Server, unexpected};
    pub use crate::server_run::ServerRun;
    pub use crate::stored_grant::StoredGrant;
}
