//! What waits for what: holders, waiters, commits and old snapshots.
use std::future::poll_fn;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use lock_core::{Attempt, Backend, Extension, Level, Release, Result, Timeouts};
use lock_lab::{Direction, Flow, Relay, Server, acquires, is_refused, soon};
use tokio::task::JoinSet;
use tokio::time::sleep;

use crate::support::{PROCESSES, assert_finds, claim, open, session, set, sql, start, try_lock, until, url};

async fn until_one_waits_for(server: &Server, event: &str) {
    until(server, &format!("SELECT ({PROCESSES} AND wait_event = '{event}') > 0")).await;
}

fn assert_extended(result: &Result<Extension>) {
    assert!(matches!(result, Ok(Extension::Extended { .. })), "{result:?}");
}

pub(crate) async fn an_extension_waits_for_no_waiter() {
    let server = start(&[]).await;
    let backend = open(&url(server.address(), ""));
    let mut timeouts = Timeouts::default();
    timeouts.op_timeout = Duration::from_secs(3600);
    backend.set_timeouts(timeouts);
    let mut holder = claim("a");
    let waiter = claim("a");
    acquires(&backend, &mut holder).await;
    // 579 is the stripe of "a".
    let other_waiter = session(&server, "SELECT pg_advisory_lock(1819239275, 579)").await;
    assert_extended(&soon(backend.extend(&holder)).await);

    drop(other_waiter);

    // This waiter requests a notification from the holder, and its batch also needs a stripe that is locked.
    let other_waiter = session(&server, "SELECT pg_advisory_lock(1819239275, 1000)").await;
    let batch = "CALL fencelock.lock_execute_v2('{vacancy, acquire}', '{579, 1000}', '{a, b}', '{x, x}', '{f, f}', \
                 '{t, t}', '{0, 1}', '{0, 0}', '{x, x}', false, '1h', NULL)";
    let extend = async {
        until(&server, "SELECT count(*) = 1 FROM pg_stat_activity WHERE wait_event = 'advisory'").await;
        assert_extended(&soon(backend.extend(&holder)).await);
        drop(other_waiter);
    };
    tokio::join!(sql(&server, batch), extend);

    // Now the client's own connection is blocked too.
    let other_waiter = session(&server, "SELECT pg_advisory_lock(1819239275, 579)").await;
    let extend = async {
        until_one_waits_for(&server, "advisory").await;
        assert_extended(&soon(backend.extend(&holder)).await);
        drop(other_waiter);
    };
    let (attempt, ()) = tokio::join!(backend.try_acquire(&waiter), extend);
    assert!(matches!(attempt, Ok(Attempt::Contended(_))), "{attempt:?}");
    until(&server, &format!("SELECT ({PROCESSES}) = 1")).await;
}

/// Otherwise the work after a pause of the server would be quadratic in the number of held locks.
pub(crate) async fn an_overdue_extension_is_not_woken_by_each_batch_ahead_of_it() {
    let server = start(&[]).await;
    let relay = Relay::to(server.address()).await.unwrap();
    let backend = Arc::new(open(&url(relay.address(), "")));
    let mut timeouts = Timeouts::default();
    timeouts.op_timeout = Duration::from_secs(3600);
    backend.set_timeouts(timeouts);
    acquires(&*backend, &mut claim("creates the schema")).await;
    relay.set(Direction::ToClient, Flow::Hold);
    let mut extensions = JoinSet::new();
    // These fill 12 batches, and are overdue after a fifth of their TTL.
    for number in 0..12 * 256 {
        let backend = Arc::clone(&backend);
        let mut claim = claim(&number.to_string());
        claim.ttl = Duration::from_millis(500);
        extensions.spawn(async move {
            let mut extension = backend.extend(&claim);
            let mut polls = 0;
            let result = poll_fn(|cx| {
                polls += 1;
                extension.as_mut().poll(cx)
            });
            assert_eq!(result.await.unwrap(), Extension::Lost);
            polls
        });
    }
    sleep(Duration::from_millis(300)).await;
    relay.set(Direction::ToClient, Flow::Pass);
    // Each is polled to send it, when it is overdue, and for its response.
    let polls = soon(extensions.join_all()).await.into_iter().max().unwrap();
    assert!(polls <= 3, "{polls} polls");
}

/// Without its synchronous standby, the server never finishes a durable commit.
pub(crate) async fn only_what_a_crash_must_not_undo_waits_for_its_commit() {
    let server = start(&[]).await;
    let url = url(server.address(), "");
    let backend = open(&url);
    let mut claims = ["short", "long", "unsure", "extended", "forced"].map(claim);
    for claim in &mut claims {
        claim.ttl = Duration::from_secs(if claim.name.as_str() == "short" { 60 } else { 600 });
        acquires(&backend, claim).await;
    }
    let [short, long, mut unsure, extended, forced] = claims;
    unsure.unsure = true;
    sql(&server, "UPDATE fencelock.lock_claims SET expires_at = now() + '50 s' WHERE name = 'unsure'").await;
    set(&server, "synchronous_standby_names", "missing").await;

    let granted = open(&url);
    let extending = open(&url);
    let releasing = open(&url);
    let releasing_unsure = open(&url);
    let forcing = open(&url);
    let mut durable = JoinSet::new();
    durable.spawn(async move { granted.try_acquire(&claim("new")).await.map(drop) });
    until_one_waits_for(&server, "SyncRep").await;
    durable.spawn(async move { extending.extend(&extended).await.map(drop) });
    durable.spawn(async move { releasing.release(&long).await.map(drop) });
    durable.spawn(async move { releasing_unsure.release(&unsure).await.map(drop) });
    durable.spawn(async move { forcing.force_release(&forced.name, None).await.map(drop) });

    let mut waiter = claim("short");
    waiter.may_queue = true;
    for _ in 0..2 {
        is_refused(&backend, &mut waiter).await;
    }
    assert_eq!(backend.release(&short).await.unwrap(), Release::Released);
    let results = durable.join_all().await;
    assert!(results.iter().all(Result::is_err), "{results:?}");
}

/// The extension has begun in time, and commits after the old expiry.
pub(crate) async fn an_acquire_cannot_overtake_an_extension() {
    let server = start(&[]).await;
    let backend = open(&url(server.address(), ""));
    let mut holder = claim("a");
    let next = claim("a");
    acquires(&backend, &mut holder).await;
    sql(&server, "UPDATE fencelock.lock_claims SET expires_at = now() WHERE name = 'a'").await;
    let extend = format!("BEGIN; SELECT fencelock.lock_extend('a', '{}', now() - interval '1 h', '2 h')", holder.owner);
    let extension = session(&server, &extend).await;
    let commit = async {
        until_one_waits_for(&server, "transactionid").await;
        extension.batch_execute("COMMIT").await.unwrap();
    };
    let (attempt, ()) = tokio::join!(backend.try_acquire(&next), commit);
    assert!(matches!(attempt, Ok(Attempt::Contended(_))), "{attempt:?}");
}

/// Otherwise it could deadlock with a batch that locks the same rows in another order.
pub(crate) async fn a_batch_of_extensions_holds_no_row_while_it_waits() {
    let server = start(&[]).await;
    let backend = Arc::new(open(&url(server.address(), "")));
    let mut claims = Vec::from_iter((0..50).map(|number| claim(&number.to_string())));
    join_all(claims.iter_mut().map(|claim| acquires(&backend, claim))).await;
    // "31" has the highest stripe, so it is the last of its batch.
    let other = session(&server, "BEGIN; SELECT FROM fencelock.lock_claims WHERE name = '31' FOR UPDATE").await;
    let lock_all_rows = async {
        until_one_waits_for(&server, "transactionid").await;
        let all = "SET LOCAL deadlock_timeout = '1 h'; SELECT FROM fencelock.lock_claims FOR UPDATE; COMMIT";
        other.batch_execute(all).await.unwrap();
    };
    let (results, ()) = tokio::join!(join_all(claims.iter().map(|claim| backend.extend(claim))), lock_all_rows);
    results.iter().for_each(assert_extended);
    assert!(!server.output().unwrap().contains("deadlock detected"));
}

/// The server's statistics for the table `lock_claims`.
struct Counters {
    deleted_rows: u64,
    heap_pages: u64,
    index_entries: u64,
}

async fn read_counters(server: &Server) -> Counters {
    let counters = "SELECT pg_stat_get_tuples_deleted(oid), pg_stat_get_blocks_fetched(oid), \
                    pg_stat_get_tuples_returned('fencelock.lock_claims_pkey'::regclass) \
                    FROM pg_class WHERE relname = 'lock_claims'";
    let output = sql(server, counters).await;
    let numbers = Vec::from_iter(output.split('|').map(|number| number.parse().unwrap()));
    let [deleted_rows, heap_pages, index_entries] = numbers[..] else { panic!("{output}") };
    Counters { deleted_rows, heap_pages, index_entries }
}

/// Runs 100 cycles on the lock `hot`, and returns the average of one cycle.
async fn cost_of_a_cycle(server: &Server) -> Counters {
    let before = read_counters(server).await;
    let backend = open(&url(server.address(), ""));
    for _ in 0..100 {
        let mut claim = claim("hot");
        acquires(&backend, &mut claim).await;
        backend.release(&claim).await.unwrap();
    }
    // A process reports its counters when it exits.
    backend.close().await;
    soon(async { while read_counters(server).await.deleted_rows < before.deleted_rows + 100 {} }).await;
    let after = read_counters(server).await;
    Counters {
        deleted_rows: (after.deleted_rows - before.deleted_rows) / 100,
        heap_pages: (after.heap_pages - before.heap_pages) / 100,
        index_entries: (after.index_entries - before.index_entries) / 100,
    }
}

pub(crate) async fn an_old_snapshot_is_reported_and_costs_no_page_per_dead_row() {
    let server = start(&["--autovacuum=off", "--fsync=off"]).await;
    let url = url(server.address(), "");
    try_lock(&url).await.unwrap();
    let report = session(&server, "BEGIN ISOLATION LEVEL REPEATABLE READ; SELECT pg_sleep(2)").await;
    let earlier_cycles = "DO $$ BEGIN FOR i IN 1..5000 LOOP
        INSERT INTO fencelock.lock_claims VALUES ('hot', md5(i::text), now());
        DELETE FROM fencelock.lock_claims WHERE name = 'hot' AND owner = md5(i::text);
        COMMIT;
    END LOOP; END $$";
    sql(&server, earlier_cycles).await;
    until(&server, "SELECT pg_stat_get_tuples_deleted('fencelock.lock_claims'::regclass) > 5000").await;
    let pages = cost_of_a_cycle(&server).await.heap_pages;
    assert!(pages < 1500, "{pages}");
    assert_finds(&url, "snapshot", Level::Note, "transactions old").await;

    // Without the snapshot, one of the next requests marks the dead rows.
    report.batch_execute("COMMIT").await.unwrap();
    for _ in 0..3 {
        cost_of_a_cycle(&server).await;
    }
    let entries = cost_of_a_cycle(&server).await.index_entries;
    assert!(entries < 1500, "{entries}");
}
