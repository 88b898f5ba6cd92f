//! Redlock: locks that a majority of independent Redis or Valkey servers keeps.
//!
//! # What it cannot do
//!
//! - Two may hold a lock if a majority of the servers restarts without its data within a minute, or if a single one loses its data while it runs, by
//!   `FLUSHALL` for example.
//! - A server whose clock is set forward ends leases too early, and its vote may let a second holder in.
//! - It cannot stop a holder that was paused for longer than its ttl. Let the resource check the fencing token.
//! - A lease lasts 60 s at most, and waiters are served in no order.
//! - It is not a consensus protocol. If you have etcd or ZooKeeper, locks are safer there.
//!
//! ```no_run
//! use lock_core::LockClient;
//! use lock_redis::RedisConfig;
//! use lock_redlock::{RedlockBackend, RedlockConfig};
//!
//! # #[tokio::main(flavor = "current_thread")]
//! # async fn main() -> lock_core::Result<()> {
//! let servers = ["one", "two", "three"].map(|host| RedisConfig::new(host, RedisConfig::DEFAULT_PORT));
//! let locks = LockClient::new(RedlockBackend::new(RedlockConfig::new(servers)?));
//! let guard = locks.lock("orders/4711").acquire().await?;
//! println!("fencing token {}", guard.token());
//! guard.finish().await?;
//! # Ok(())
//! # }
//! ```
//!
//! # What it promises
//!
//! - Exclusion, even if a minority of the servers is dead, silent, slow or cut off, or keeps restarting without its data. At worst a caller waits
//!   for half a second once, if the missing answer would have decided.
//! - Fencing tokens that are unique and rise from one holder to the next, even while their leases overlap.
//! - A lease that counts from before the first request to the servers, less what their clocks may drift. A lease with nothing left is never
//!   handed out.
//!
//! # The debate
//!
//! [Redlock](https://redis.io/docs/latest/develop/use/patterns/distributed-locks/) asks several independent servers for the same key, and
//! whoever gets a majority within the ttl has the lock. In 2016 [Martin
//! Kleppmann](https://martin.kleppmann.com/2016/02/08/how-to-do-distributed-locking.html) wrote that this is neither fish nor fowl: too
//! much for a lock that only saves work, and not safe enough for one on which correctness rests. [Salvatore
//! Sanfilippo](https://antirez.com/news/101), its author, answered. Both have points that hold:
//!
//! | | Kleppmann | Sanfilippo | here |
//! | --- | --- | --- | --- |
//! | pauses | a holder may be paused for longer than its lease and write after the next one | that is so for every lock with an expiry; a pause while it asks is measured and costs the lock | the holder is told at its deadline; only a resource that checks the token stops its late write |
//! | clocks | one server's clock that jumps lets a second holder in | operators can keep clocks from jumping, and small drift is allowed for | the same assumption: two may hold then, with tokens that tell them apart |
//! | restarts | a server that restarts without its data has forgotten a holder | let it stay away for one ttl | it has no vote of its own for a minute, and nobody has to see to that |
//! | tokens | Redlock has none, and a random value has no order | a resource that can compare tokens may need no lock | every grant has one |
//!
//! What the tokens add: a resource that refuses any token below the highest it has seen is safe in all of these cases, provided that each new holder
//! shows its token before it reads. What they don't add: they protect nothing that does not check them, and two holders may both be working until one
//! of them is refused.
//!
//! Why the tokens rise: suppose that A got the lock before B asked for it. Each had a majority, so at least one server granted both, A first. A server
//! remembers the highest token that it has granted for the name, its fence, and grants only higher ones. So B's token is above A's. This needs
//! neither clocks nor leases. A server that has lost its fence gets no vote until all earlier tokens are out of reach: no token may be more than 10 s away
//! from the server's time. If all servers have just restarted, clients propose tokens above that reach.
//!
//! # New servers and old ones
//!
//! A server's vote counts once it has been up for 60 s, the longest lease that anybody may have: whatever it forgot has ended by then. Before that, its
//! vote counts only if all servers agree. So new servers work at once, a restarted server can't let a second holder in, and there is nothing to set up. The
//! price: until a majority has been up for a minute, one dead server makes the locks unavailable. The error says for how long.
//!
//! Servers report their own uptime. Some look old and are empty: a server after `FLUSHALL`, a spare one that was running elsewhere, a promoted
//! replica, one whose clock was set forward after its start, and one behind a proxy that reconnects under an open connection. One of them is enough to
//! let a second holder in; the tokens tell the two apart.
//!
//! `tests/model` checks the protocol in all its states, for three and five servers of which any minority keeps
//! restarting. It also shows that each rule is needed.
//!
//! # What it sends
//!
//! On each server a lock is the same key as in [`lock_redis`], `<prefix><name>`. A second key holds the name's fence, and expires a day after the last
//! release. All servers are asked at once, and each call is one round trip. It takes a second one if another client's clock is ahead, so that its token has
//! to be beaten. If several clients get some of the servers each, they all let go and try again after a random pause.
//!
//! | call | commands in the script |
//! | --- | --- |
//! | acquire | `MGET`, `PTTL`, `TIME`; for a free lock `SET`, `SET NX PX`; for the claim's own `PEXPIRE` |
//! | extend | `MGET`, `PTTL`, `PEXPIRE` |
//! | release, force-release | `MGET`, `DEL`, `PUBLISH`, `SET`; `TIME` and `PTTL` if the server lacks the grant |
//!
//! Clients that take a lock by `SET key value NX PX` on a majority, such as rslock, redsync and node-redlock, exclude these and are excluded if they use the
//! same key (an empty `prefix=`). But they don't know the rule about new servers, so this holds only as long as no server restarts.
//!
//! # What it costs
//!
//! How long it takes to get a lock and give it back (median), and in brackets its share of the time in the first row. Measured by `cargo bench -p lock-lab
//! --bench majority`, with five servers on the same two virtual processors.
//!
//! | | all answer | one is stopped | two are stopped |
//! | --- | --- | --- | --- |
//! | five plain clients that send the same scripts | 0.47 ms (1.00) | 0.47 ms (1.00) | 0.55 ms (1.00) |
//! | the backend | 0.51 ms (1.12) | 0.50 ms (1.07) | 0.53 ms (0.99) |
//! | rslock | 0.37 ms (0.81) | 1003 ms (2176) | 1003 ms (1848) |
//!
//! A server keeps about 150 bytes for each name that was locked within the last day.
//!
//! # Options
//!
//! | URL | configuration | default |
//! | --- | --- | --- |
//! | `redlock://one[:port],two,three[/database]` | [`RedlockConfig::new`] | port 6379, database 0 |
//! | `redlocks://...` | [`RedisConfig::over_tls`](lock_redis::RedisConfig::over_tls) | |
//! | `drift=0.01` | [`with_drift`](RedlockConfig::with_drift) | a hundredth of the time |
//!
//! All other options are those of [`lock_redis`], and apply to all servers. The manual covers rolling restarts and
//! the stored format in `docs/redlock.md`, and permissions in `docs/redis.md`.
mod acquire;
mod answers;
mod backend;
mod config;
mod distinct_servers;
mod error;
mod inspect;
pub mod instance;
pub mod majority;
mod member;
mod preflight;
mod protocol;
mod redis;
mod restore;
pub mod rules;
mod scripts;
mod token_floor;
mod tokens;
mod watch;

pub use backend::RedlockBackend;
pub use config::RedlockConfig;
pub use lock_redis::RedisConfig;
pub use redis::Redis;
