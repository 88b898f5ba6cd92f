//! Acquires that wait in the server for their predecessor's bell.
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use futures_util::future::join_all;
use lock_core::{Backend, Claim, ErrorKind, LockClient, Release, Timeouts, Watching};
use lock_lab::{Direction, Flow, Relay, Server, acquires, is_refused, pgbouncer, soon};
use lock_postgres::PostgresBackend;
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep, timeout};
use tokio_postgres::Client;

use crate::support::{PROCESSES, claim, client, open, session, set, sql, start, try_lock, until, url};

const TTL: Duration = Duration::from_secs(600);

const LABEL: &str = r"$$'; \ ü";

const BELLS: &str = "SELECT count(*) FROM pg_locks JOIN pg_stat_activity USING (pid) \
                     WHERE classid = 1819239276 AND mode = 'ExclusiveLock' AND application_name = 'fencelock'";

const REMOVE_HOLDER: &str = "DELETE FROM fencelock.lock_claims WHERE name = 'a' AND token IS NOT NULL";

/// A client that has already waited once for the lock "a", which is still held.
struct Regular {
    server: Server,
    relay: Relay,
    backend: Arc<PostgresBackend>,
}

/// An acquire that was parked, and now waits for its stripe. Dropping `stripe` lets it continue.
struct Parked {
    waiter: Claim,
    watch: JoinHandle<()>,
    stripe: Client,
}

impl Regular {
    async fn start(settings: &[&str]) -> Self {
        let server = start(settings).await;
        let relay = Relay::to(server.address()).await.unwrap();
        let backend = Arc::new(open(&url(relay.address(), "")));
        let mut timeouts = Timeouts::default();
        timeouts.op_timeout = Duration::from_secs(3600);
        backend.set_timeouts(timeouts);
        acquires(&*backend, &mut with_ttl(TTL)).await;

        let regular = Self { server, relay, backend };
        let first = regular.queue(claim("a")).await;
        let watch = regular.watch(&first);
        until(&regular.server, "SELECT bool_or(is_watched) FROM fencelock.lock_claims").await;
        stop(watch).await;
        regular.backend.release(&first).await.unwrap();
        sql(&regular.server, "UPDATE fencelock.lock_claims SET is_watched = false").await;
        regular
    }

    async fn queue(&self, mut waiter: Claim) -> Claim {
        waiter.may_queue = true;
        is_refused(&*self.backend, &mut waiter).await;
        waiter
    }

    fn watch(&self, waiter: &Claim) -> JoinHandle<()> {
        let backend = Arc::clone(&self.backend);
        let waiter = waiter.clone();
        tokio::spawn(async move { backend.watch(&waiter, Watching::Turn).await })
    }

    /// Parks an acquire behind a holder that never rings its bell.
    async fn park(&self, ttl: Duration) -> Parked {
        let mut waiter = self.queue(with_ttl(ttl)).await;
        waiter.about.label = Some(LABEL.into());
        // 579 is the stripe of "a".
        let locks = "SELECT pg_advisory_lock(1819239275, 579), \
                     pg_advisory_lock(1819239276, (ticket % 2147483648)::int) \
                     FROM fencelock.lock_claims WHERE name = 'a' AND token IS NOT NULL";
        let stripe = session(&self.server, locks).await;
        let watch = self.watch(&waiter);
        let is_parked = format!("SELECT ({PROCESSES} AND pid IN (SELECT pid FROM pg_locks WHERE objid = 579)) = 1");
        until(&self.server, &is_parked).await;
        Parked { waiter, watch, stripe }
    }
}

impl Parked {
    /// Removes the holder, and waits until the watch returns.
    async fn hand_off(self) -> Claim {
        self.stripe.batch_execute(REMOVE_HOLDER).await.unwrap();
        drop(self.stripe);
        soon(self.watch).await.unwrap();
        self.waiter
    }
}

fn with_ttl(ttl: Duration) -> Claim {
    Claim::new("a".parse().unwrap(), ttl)
}

async fn stop(watch: JoinHandle<()>) {
    watch.abort();
    assert!(watch.await.unwrap_err().is_cancelled());
}

pub(crate) async fn a_parked_grant_needs_no_request_and_has_the_remaining_ttl() {
    let regular = Regular::start(&["--default-transaction-isolation=serializable"]).await;
    let parked = regular.park(TTL).await;
    let parked_at = Instant::now();
    let mut waiter = parked.hand_off().await;

    regular.relay.black_hole();
    let age = parked_at.elapsed();
    let grant = soon(acquires(&*regular.backend, &mut waiter)).await;
    assert!(grant.ttl < TTL - age, "{grant:?}");
    let holder = open(&url(regular.server.address(), "")).inspect(&waiter.name).await.unwrap().unwrap();
    assert_eq!((holder.owner, holder.token), (waiter.owner.to_string(), grant.token.into()));
    assert_eq!(holder.label.as_deref(), Some(LABEL));
}

/// A waiter that was paused must not use a grant that was force-released meanwhile.
pub(crate) async fn an_old_parked_grant_is_checked_again() {
    let regular = Regular::start(&[]).await;
    let ttl = Duration::from_secs(20);
    let mut waiter = regular.park(ttl).await.hand_off().await;
    sql(&regular.server, REMOVE_HOLDER).await;
    acquires(&*regular.backend, &mut claim("a")).await;
    sleep(ttl / 10).await;
    is_refused(&*regular.backend, &mut waiter).await;
}

pub(crate) async fn a_parked_acquire_cannot_land_after_the_release() {
    let regular = Regular::start(&[]).await;
    let parked = regular.park(TTL).await;
    parked.stripe.batch_execute("DELETE FROM fencelock.lock_claims WHERE token IS NULL").await.unwrap();
    parked.hand_off().await;
    assert_eq!(sql(&regular.server, "SELECT count(*) FROM fencelock.lock_claims").await, "0");
}

pub(crate) async fn a_parked_grant_that_no_standby_confirmed_is_not_returned() {
    let regular = Regular::start(&["--synchronous-commit=local", "--client-min-messages=error"]).await;
    set(&regular.server, "synchronous_standby_names", "missing").await;
    let parked = regular.park(TTL).await;
    let cancel = "SELECT bool_or(pg_cancel_backend(pid)) FROM pg_stat_activity WHERE wait_event = 'SyncRep'";
    let (waiter, ()) = tokio::join!(parked.hand_off(), until(&regular.server, cancel));

    let (result, ()) = tokio::join!(regular.backend.try_acquire(&waiter), until(&regular.server, cancel));
    assert_eq!(result.unwrap_err().kind(), ErrorKind::Unavailable);
}

pub(crate) async fn a_waiter_stops_parking_behind_a_long_hold_and_keeps_one_bell() {
    let regular = Regular::start(&[]).await;
    let Parked { watch, stripe, .. } = regular.park(TTL).await;
    stripe.batch_execute("SELECT pg_advisory_unlock(1819239275, 579)").await.unwrap();
    until(&regular.server, "SELECT bool_or(is_watched) FROM fencelock.lock_claims").await;
    assert_eq!(sql(&regular.server, BELLS).await, "1");
    assert!(!regular.server.output().unwrap().contains("ERROR"));

    // The first claim is never released.
    stop(watch).await;
    let second = regular.queue(claim("a")).await;
    let _watch = regular.watch(&second);
    until(&regular.server, "SELECT count(*) = 2 FROM fencelock.lock_claims WHERE is_watched").await;
    assert_eq!(sql(&regular.server, BELLS).await, "1");
    regular.backend.release(&second).await.unwrap();
    assert_eq!(sql(&regular.server, BELLS).await, "0");
}

pub(crate) async fn a_parked_acquire_does_not_delay_the_waiter_of_another_lock() {
    let regular = Regular::start(&[]).await;
    let _parked = regular.park(TTL).await;
    let mut holder = claim("b");
    acquires(&*regular.backend, &mut holder).await;
    let watch = regular.watch(&regular.queue(claim("b")).await);
    until(&regular.server, "SELECT bool_or(is_watched) FROM fencelock.lock_claims").await;
    regular.backend.release(&holder).await.unwrap();
    soon(watch).await.unwrap();
}

pub(crate) async fn a_client_stops_parking_if_its_requests_reach_another_process() {
    let regular = Regular::start(&[]).await;
    let first = regular.park(TTL).await.hand_off().await;
    let main = "SELECT pg_terminate_backend(pid) FROM pg_locks WHERE classid = 1819239276 AND mode = 'ExclusiveLock'";
    sql(&regular.server, main).await;
    for expected_bells in ["1", "0"] {
        sql(&regular.server, "UPDATE fencelock.lock_claims SET is_watched = false").await;
        let waiter = regular.queue(claim("a")).await;
        let watch = regular.watch(&waiter);
        until(&regular.server, "SELECT bool_or(is_watched) FROM fencelock.lock_claims").await;
        assert_eq!(sql(&regular.server, BELLS).await, expected_bells);
        stop(watch).await;
        regular.backend.release(&waiter).await.unwrap();
    }
    assert_eq!(regular.backend.release(&first).await.unwrap(), Release::Released);
}

/// Lets six clients with default settings pass one lock on. Some are readers, and some attempts are cancelled.
async fn contend(url: &str) -> Vec<LockClient> {
    let is_written = &AtomicBool::new(false);
    let last_token = &AtomicU64::new(0);
    let clients = Vec::from_iter((0..6).map(|_| client(url)));
    let rounds = clients.iter().enumerate().map(|(index, locks)| async move {
        for round in 0..25 {
            if (index + round) % 7 == 0 {
                drop(timeout(Duration::from_millis(round as u64), locks.lock("a").acquire()).await);
            }
            let is_writer = index > 1;
            let lock = if is_writer { locks.lock("a") } else { locks.lock("a").shared() };
            let guard = lock.acquire().await.unwrap();
            assert!(!is_written.swap(is_writer, Ordering::SeqCst));
            if is_writer {
                assert!(last_token.swap(guard.token().as_u64(), Ordering::SeqCst) < guard.token().as_u64());
            }
            sleep(Duration::from_millis(2)).await;
            assert_eq!(is_written.swap(false, Ordering::SeqCst), is_writer);
            guard.finish().await.unwrap();
        }
    });
    soon(join_all(rounds)).await;
    clients
}

pub(crate) async fn busy_clients_park_without_another_connection() {
    let server = start(&["--log-statement=all"]).await;
    try_lock(&url(server.address(), "")).await.unwrap();
    let relay = Relay::to(server.address()).await.unwrap();
    relay.set(Direction::ToClient, Flow::Delay(Duration::from_millis(2)));
    let clients = contend(&url(relay.address(), "")).await;

    assert!(server.output().unwrap().contains("set_config('fencelock.bell'"));
    until(&server, &format!("SELECT ({PROCESSES}) <= {}", 2 * clients.len())).await;
    until(&server, &format!("SELECT ({BELLS}) = 0 AND count(ticket) = 0 FROM fencelock.lock_claims")).await;
}

/// A bell would stay on a server connection that the pooler gives to the application.
pub(crate) async fn no_bell_is_locked_through_pgbouncer() {
    let server = start(&["--log-statement=all"]).await;
    let pooler = Server::start(|port| pgbouncer(port, server.address())).await.unwrap();
    contend(&url(pooler.address(), "")).await;
    let log = server.output().unwrap();
    assert!(log.contains("lock_execute_v2") && !log.contains("1819239276"));
}
