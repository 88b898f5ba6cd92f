//! Shared locks beyond the conformance suite: permissions, migrations, and writers outside the queue.
use std::time::Duration;

use lock_core::{Attempt, Backend, Claim, ErrorKind, Extension, FencingToken, Level, Mode, Release};
use lock_lab::soon;
use lock_redis::RedisBackend;
use tokio::time::sleep;

use crate::access::findings;
use crate::support::waiter::{TURN, Waiter, holder};
use crate::support::{
    LONG, Redis, SLOT, acquires, assert_refused, backend_at, claim, cluster, reader, sentinel_group, until,
};

const INTENT: &str = "lock:\twriter a";

/// Returns `None` if the reader is refused.
async fn try_read(backend: &RedisBackend, claim: &Claim) -> Option<FencingToken> {
    match backend.try_acquire_shared(claim).await.unwrap() {
        Attempt::Granted(grant) => Some(grant.token),
        Attempt::Contended(_) => None,
    }
}

async fn acquire_shared(backend: &RedisBackend, name: &str) -> Claim {
    let mut claim = reader(name);
    claim.token = Some(try_read(backend, &claim).await.unwrap());
    claim
}

async fn is_extended(backend: &RedisBackend, claim: &Claim) -> bool {
    backend.extend(claim).await.unwrap() != Extension::Lost
}

/// Returns a backend that does not use the queue.
fn proxied(redis: &Redis) -> RedisBackend {
    backend_at(&format!("redis://{}?proxy=true", redis.server.address()))
}

pub(crate) async fn the_last_release_leaves_no_key_and_expired_readers_are_removed() {
    let redis = Redis::start().await;
    let backend = redis.backend();
    let first = acquire_shared(&backend, "a").await;
    let last = acquire_shared(&backend, "a").await;
    let mut dead = reader("a");
    dead.ttl = Duration::from_millis(100);
    try_read(&backend, &dead).await.unwrap();
    until(async || backend.holders(&dead.name).await.unwrap().len() == 2).await;
    backend.release(&first).await.unwrap();
    assert_eq!(redis.query::<Vec<String>>(&["HKEYS", "lock:\treaders a"]).await, [last.owner.to_string()]);
    backend.release(&last).await.unwrap();
    assert_eq!(redis.command::<Vec<String>>("KEYS *").await, ["lock:\thighest token"]);
    // Each message makes every reader check its grant.
    assert_eq!(redis.calls("publish").await, 1);

    let evicted = acquire_shared(&backend, "a").await;
    backend.force_release(&evicted.name, None).await.unwrap();
    assert_eq!(backend.release(&evicted).await.unwrap(), Release::NotHeld);
    assert_eq!(redis.command::<Vec<String>>("KEYS *").await, ["lock:\thighest token"]);
}

/// With a hash tag, the scripts check whether the keys have moved to another clock.
pub(crate) async fn with_many_readers_only_a_release_reads_them_all() {
    let redis = Redis::start().await;
    let backend = redis.backend();
    let mut readers = Vec::new();
    for _ in 0..40 {
        readers.push(acquire_shared(&backend, "{a}").await);
    }
    let before = redis.calls("hgetall").await;
    readers.push(acquire_shared(&backend, "{a}").await);
    assert!(is_extended(&backend, &readers[0]).await);
    assert_eq!(redis.calls("hgetall").await, before);
    assert_eq!(backend.holders(&readers[0].name).await.unwrap().len(), 41);
    for reader in &readers {
        assert_eq!(backend.release(reader).await.unwrap(), Release::Released);
    }
    assert_eq!(redis.command::<Vec<String>>("KEYS *").await, ["lock:\thighest token"]);
}

pub(crate) async fn readers_exclude_plain_clients_and_do_not_join_a_foreign_value() {
    let redis = Redis::start().await;
    let backend = redis.backend();
    let own = acquire_shared(&backend, "a").await;
    assert_eq!(redis.command::<Option<String>>("SET lock:a other NX PX 60000").await, None);
    backend.release(&own).await.unwrap();

    let _: () = redis.command("SET lock:a shared NX PX 600000").await;
    assert_eq!(try_read(&backend, &reader("a")).await, None);
    assert_eq!(backend.release(&own).await.unwrap(), Release::NotHeld);
    let shown = backend.inspect(&own.name).await.unwrap().unwrap();
    assert_eq!((&*shown.owner, shown.mode), ("shared", Mode::Exclusive));

    let _: () = redis.command("HSET lock:b field value").await;
    let error = backend.try_acquire_shared(&reader("b")).await.unwrap_err();
    assert!(error.kind() == ErrorKind::Denied && error.to_string().contains("WRONGTYPE"), "{error}");
}

pub(crate) async fn readers_extend_and_release_while_the_server_is_out_of_memory() {
    let redis = Redis::start().await;
    let backend = redis.backend();
    let readers = [acquire_shared(&backend, "a").await, acquire_shared(&backend, "a").await];
    let _: () = redis.command("CONFIG SET maxmemory 1").await;
    assert_eq!(backend.try_acquire_shared(&reader("a")).await.unwrap_err().kind(), ErrorKind::Unavailable);
    for reader in readers {
        assert!(is_extended(&backend, &reader).await);
        assert_eq!(backend.release(&reader).await.unwrap(), Release::Released);
    }
}

pub(crate) async fn only_readers_need_permission_for_hashes() {
    let redis = Redis::start().await;
    let level = async |permissions| {
        let found = findings(&redis, &format!("~lock:* &lock:* +@all {permissions}")).await;
        found.into_iter().find(|finding| finding.check == "shared").unwrap().level
    };
    assert_eq!(level("-@hash +hget +hgetall +hset +hdel").await, Level::Good);
    for denied in ["-hget", "-hgetall", "-hset", "-hdel", "-@hash"] {
        assert_eq!(level(denied).await, Level::Note, "{denied}");
    }
    let limited = || RedisBackend::new(redis.config().with_user("app"));
    assert_eq!(limited().try_acquire_shared(&reader("a")).await.unwrap_err().kind(), ErrorKind::Denied);
    let own = acquire_shared(&redis.backend(), "a").await;
    assert_eq!(limited().list("a", None).await.unwrap().items[0].mode, Mode::Shared);
    assert_eq!(limited().force_release(&own.name, own.token).await.unwrap_err().kind(), ErrorKind::Denied);
    let mut writer = Waiter::queued(limited()).await;
    assert_eq!(try_read(&redis.backend(), &reader("a")).await, None);
    assert_eq!(limited().force_release(&own.name, None).await.unwrap(), Release::Released);
    writer.acquires_without_polling().await;
}

pub(crate) async fn a_writer_outside_the_queue_blocks_readers_until_it_is_granted() {
    let redis = Redis::start().await;
    let _: () = redis.command("ACL SETUSER app on nopass ~* &* +@all -zadd").await;
    let backend = redis.backend();
    for outsider in [proxied(&redis), RedisBackend::new(redis.config().with_user("app"))] {
        let first = acquire_shared(&backend, "a").await;
        let mut writer = Waiter::new(outsider);
        writer.request().await.unwrap();
        let mut later = Waiter::new(redis.backend());
        later.claim.mode = Mode::Shared;
        later.request().await.unwrap();
        backend.release(&first).await.unwrap();
        // The lock is free, but the writer has not polled yet.
        later.request().await.unwrap();
        sleep(Duration::from_millis(50)).await;
        assert!(!later.watch.as_ref().unwrap().is_finished(), "the reader would poll");

        assert_eq!(writer.request().await, None);
        assert!(!redis.query::<bool>(&["EXISTS", INTENT]).await);
        writer.release().await;
        later.acquires_without_polling().await;
        later.release().await;
    }
}

pub(crate) async fn an_intent_ends_with_its_own_claim_only() {
    let redis = Redis::start().await;
    let backend = redis.backend();
    acquire_shared(&backend, "a").await;
    let mut first = Waiter::new(proxied(&redis));
    let mut second = Waiter::new(proxied(&redis));
    first.request().await.unwrap();
    second.request().await.unwrap();
    second.release().await;
    assert_eq!(redis.query::<String>(&["GET", INTENT]).await, first.claim.owner.to_string());

    // Its response was lost, and a copy of its request arrives after the release.
    first.claim.place = None;
    first.claim.unsure = true;
    first.release().await;
    first.request().await.unwrap();
    acquire_shared(&backend, "a").await;
}

pub(crate) async fn a_reader_ahead_of_a_writer_in_the_queue_goes_first() {
    let redis = Redis::start().await;
    let first = holder(redis.backend()).await;
    let mut readers = Vec::new();
    for _ in 0..3 {
        let mut waiter = Waiter::new(redis.backend());
        waiter.claim.mode = Mode::Shared;
        until(async || waiter.request().await.unwrap().place.is_some()).await;
        readers.push(waiter);
    }
    let mut writer = Waiter::queued(redis.backend()).await;
    first.release().await;
    // The reader whose turn it is responds slowly, which delays no other reader.
    assert_eq!(readers[2].request().await, None);
    assert_eq!(try_read(&redis.backend(), &reader("a")).await, None);
    for reader in &mut readers[..2] {
        reader.acquires_without_polling().await;
    }
    for reader in &readers {
        reader.release().await;
    }
    writer.acquires_without_polling().await;
}

pub(crate) async fn a_writer_that_misses_its_turn_is_not_overtaken_by_readers() {
    let redis = Redis::start().await;
    let backend = redis.backend();
    let first = acquire_shared(&backend, "a").await;
    let mut later = Waiter::new(redis.backend());
    later.claim.mode = Mode::Shared;
    let mut writer = Waiter::queued(redis.backend()).await;
    later.request().await.unwrap();
    backend.release(&first).await.unwrap();
    sleep(TURN * 2).await;
    assert_eq!(try_read(&backend, &reader("a")).await, None);
    later.request().await.unwrap();
    assert_eq!(writer.request().await, None);
    writer.release().await;
    later.acquires_without_polling().await;
}

pub(crate) async fn readers_stay_usable_while_their_slot_migrates() {
    let cluster = cluster(3, 0).await;
    let backend = backend_at(&cluster.url());
    let stays = acquire_shared(&backend, "{b}").await;
    let leaving = [acquire_shared(&backend, "{b}").await, acquire_shared(&backend, "{b}").await];
    soon(cluster.begin_migration(SLOT, 0, 1)).await;
    for (has_moved, reader) in [false, true].into_iter().zip(&leaving) {
        assert!(is_extended(&backend, &stays).await);
        let release =
            if has_moved { backend.release(reader) } else { backend.force_release(&reader.name, reader.token) };
        assert_eq!(release.await.unwrap(), Release::Released);
        soon(cluster.move_keys(SLOT, 0, 1)).await;
    }
    soon(cluster.finish_migration(SLOT, 0, 1)).await;
    assert_eq!(backend.holders(&stays.name).await.unwrap().len(), 1);
    assert_refused(&backend, &claim("{b}")).await;
    backend.release(&stays).await.unwrap();
    acquires(&backend, &claim("{b}")).await;
}

/// A node rejects a command for a key of a migrating slot that it lacks, even if the same script has deleted that key.
pub(crate) async fn the_last_holder_frees_its_lock_at_each_stage_of_a_migration() {
    let cluster = cluster(2, 0).await;
    let backend = backend_at(&cluster.url());
    let mut cases = Vec::new();
    for case in 0..16 {
        // The bits of the number select every combination of these four conditions.
        let [has_moved, is_shared, is_forced, has_waiter] = [1, 2, 4, 8].map(|bit| case & bit != 0);
        let name = format!("{{b}}{case}");
        let mut held = if is_shared { acquire_shared(&backend, &name).await } else { claim(&name) };
        if !is_shared {
            held.token = Some(acquires(&backend, &held).await);
        }
        if has_waiter {
            // Its client exits, so the release empties the queue too.
            let mut waiting = claim(&name);
            waiting.may_queue = true;
            assert_refused(&backend_at(&cluster.url()), &waiting).await;
        }
        cases.push((has_moved, is_forced, held));
    }
    soon(cluster.begin_migration(SLOT, 0, 1)).await;
    for stage in [false, true] {
        for (_, is_forced, held) in cases.iter().filter(|(has_moved, ..)| *has_moved == stage) {
            let release =
                if *is_forced { backend.force_release(&held.name, held.token) } else { backend.release(held) };
            assert_eq!(release.await.unwrap(), Release::Released, "{held:?}");
            assert!(backend.inspect(&held.name).await.unwrap().is_none(), "{held:?}");
        }
        soon(cluster.move_keys(SLOT, 0, 1)).await;
    }
    soon(cluster.finish_migration(SLOT, 0, 1)).await;
    for (_, _, held) in &cases {
        acquires(&backend, &claim(held.name.as_str())).await;
    }
}

pub(crate) async fn a_confirmed_reader_is_on_the_replicas() {
    let group = sentinel_group().await;
    let backend = backend_at(&format!("{}?replicas=2&replica_timeout=2s", group.url()));
    let mut own = reader("a");
    until(async || backend.try_acquire_shared(&own).await.is_ok()).await;
    own.ttl = LONG * 2;
    until(async || backend.extend(&own).await.is_ok()).await;
    let replica = backend_at(&format!("redis://{}", group.servers()[1].address()));
    let shown = replica.holders(&own.name).await.unwrap();
    assert!(shown[0].owner == own.owner.to_string() && shown[0].remaining > Some(LONG), "{shown:?}");
}
