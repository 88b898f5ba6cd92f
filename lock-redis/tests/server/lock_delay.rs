//! What clients and the preflight see of `lock_delay`. `data_loss` tests the faults that start a delay.
use std::time::Duration;

use lock_core::{Backend, Error, ErrorKind, Extension, Level, LockClient, Release};
use lock_lab::{Data, REDIS_DURABLE, soon};
use lock_redis::RedisBackend;

use crate::support::{
    LONG, Redis, SLOT, acquires, assert_fails, assert_refused, backend_at, claim, cluster, finding, reader,
    sentinel_group,
};

const MARKER: &str = "lock:\tdelay";

fn delayed(redis: &Redis, delay: Duration) -> RedisBackend {
    RedisBackend::new(redis.config().with_lock_delay(delay))
}

/// Returns a marker in the stored format, for a delay that has started at `start`, in ms since the Unix epoch.
fn marker(info: &str, start: u64) -> String {
    let field = |name| info.lines().find_map(|line| line.strip_prefix(name)).unwrap();
    format!("{} {} {start}", field("run_id:"), field("master_replid:"))
}

async fn set_marker(redis: &Redis, start: u64) {
    let info: String = redis.command("INFO").await;
    let () = redis.query(&["SET", MARKER, &marker(&info, start)]).await;
}

#[track_caller]
fn assert_delayed<T: std::fmt::Debug>(result: Result<T, Error>) {
    let error = result.unwrap_err();
    assert_eq!(error.kind(), ErrorKind::Unavailable, "{error}");
    assert!(error.retry_after().is_some_and(|left| left > LONG / 2 && left < LONG * 2), "{error}");
    assert!(error.to_string().contains("lock_delay blocks new grants for another"), "{error}");
}

pub(crate) async fn every_primitive_is_unavailable_and_no_job_is_skipped() {
    let redis = Redis::start().await;
    let locks = LockClient::new(delayed(&redis, LONG));
    // A client without the option holds one. The delay takes precedence, since it may be a stale key from a snapshot.
    acquires(&redis.backend(), &claim("held")).await;
    for name in ["free", "held"] {
        let lock = locks.lock(name);
        assert_delayed(lock.try_acquire().await);
        assert_delayed(lock.clone().shared().try_acquire().await);
        assert_delayed(locks.semaphore(name, 3).try_acquire().await);
        assert_delayed(locks.all([lock.clone(), locks.lock("other")]).try_acquire().await);
        let job = lock.clone().wait(Duration::ZERO).every(Duration::from_secs(86_400));
        assert_delayed(job.run_once(async |_| Ok::<_, ()>(())).await);
        assert_eq!(lock.last_period().await.unwrap(), None);
    }
    // Several tasks queue within the client, and only the first sends requests.
    let wait = Duration::from_secs(2);
    let job = || locks.lock("job").wait(wait).run_once_per(Duration::from_secs(366 * 86_400), async |_| ());
    let permit = || locks.semaphore("permits", 3).wait(wait).acquire();
    let (first, second, third, fourth) = tokio::join!(job(), job(), permit(), permit());
    [first, second].into_iter().for_each(assert_delayed);
    [third, fourth].into_iter().for_each(assert_delayed);
    assert_eq!(redis.command::<Vec<String>>("KEYS lock:[^h]*").await.len(), 3, "two for the delay, and the token");
}

pub(crate) async fn holders_whose_keys_survive_keep_extending() {
    let redis = Redis::start_with(&REDIS_DURABLE).await;
    set_marker(&redis, 0).await;
    let claims = [claim("a"), reader("b")];
    for claim in &claims {
        acquires(&delayed(&redis, LONG), claim).await;
    }
    redis.server.restart(Data::Kept).await.unwrap();
    let backend = delayed(&redis, LONG);
    assert_delayed(backend.try_acquire(&claim("c")).await);
    // The surviving reader may have been released, and a writer's grant lost.
    assert_delayed(backend.try_acquire_shared(&reader("b")).await);
    for claim in &claims {
        assert!(matches!(backend.extend(claim).await.unwrap(), Extension::Extended { .. }));
        assert_eq!(backend.release(claim).await.unwrap(), Release::Released);
    }
}

pub(crate) async fn no_lease_is_longer_than_the_delay() {
    let redis = Redis::start().await;
    set_marker(&redis, 0).await;
    let delay = Duration::from_secs(20);
    let locks = LockClient::new(delayed(&redis, delay));
    let guard = locks.lock("default").acquire().await.unwrap();
    assert_eq!(guard.ttl(), delay);
    let too_long = [locks.lock("a").ttl(delay * 2).acquire().await.unwrap_err(), guard.extend(LONG).await.unwrap_err()];
    for error in too_long {
        assert_eq!(error.kind(), ErrorKind::InvalidConfig);
        assert!(error.to_string().contains("a longer TTL needs a longer lock_delay"), "{error}");
    }
    // The key outlasts the delay, as after the server's clock was set back.
    let backend = delayed(&redis, delay);
    for claim in [claim("b"), reader("c")] {
        for _ in 0..2 {
            let attempt = backend.try_acquire(&claim).await.unwrap();
            assert!(matches!(&attempt, lock_core::Attempt::Granted(grant) if grant.ttl == delay), "{attempt:?}");
        }
        assert_eq!(backend.extend(&claim).await.unwrap(), Extension::extended(delay));
    }
    let error = LockClient::new(delayed(&redis, Duration::ZERO)).lock("a").acquire().await.unwrap_err();
    assert!(error.to_string().contains("invalid lock_delay"), "{error}");
}

pub(crate) async fn a_damaged_or_future_marker_starts_one_delay() {
    let redis = Redis::start().await;
    let backend = delayed(&redis, LONG);
    for damage in [&["SET", MARKER, ""][..], &["SET", MARKER, "x 0"], &["LPUSH", MARKER, "x"]] {
        let () = redis.query(&["DEL", MARKER]).await;
        let () = redis.query(damage).await;
        assert_delayed(backend.try_acquire(&claim("a")).await);
    }
    set_marker(&redis, 1 << 50).await;
    assert_delayed(backend.try_acquire(&claim("a")).await);
    let marker: String = redis.query(&["GET", MARKER]).await;
    assert_delayed(backend.try_acquire(&claim("a")).await);
    assert_eq!(redis.query::<String>(&["GET", MARKER]).await, marker, "a retry does not restart the delay");
    assert_eq!(redis.query::<i64>(&["PTTL", MARKER]).await, -1);
}

pub(crate) async fn it_adds_no_round_trip_and_nothing_without_the_option() {
    let redis = Redis::start().await;
    let plain = redis.backend();
    acquires(&plain, &claim("a")).await;
    assert!(!redis.query::<bool>(&["EXISTS", MARKER]).await);
    set_marker(&redis, 0).await;
    let backend = delayed(&redis, LONG);
    assert_refused(&backend, &claim("a")).await;
    for (backend, name, infos) in [(&plain, "b", 0), (&backend, "c", 1)] {
        let () = redis.command("CONFIG RESETSTAT").await;
        acquires(backend, &claim(name)).await;
        assert_eq!([redis.calls("info").await, redis.calls("evalsha").await, redis.calls("eval").await], [infos, 1, 0]);
    }
}

pub(crate) async fn without_info_nothing_is_granted() {
    let redis = Redis::start().await;
    set_marker(&redis, 0).await;
    let () = redis.command("ACL SETUSER app on nopass ~* &* +@all -info").await;
    let url = format!("redis://app:x@{}?lock_delay=10m", redis.server.address());
    assert_fails(&url, ErrorKind::Denied, "ACL").await;
    let findings = backend_at(&url).quick_preflight(LONG).await;
    let error = finding(&findings, "lock_delay").clone().into_error().unwrap();
    assert!(error.to_string().contains("lock_delay needs INFO"), "{error}");
}

pub(crate) async fn the_preflight_shows_a_delay_and_does_not_start_it() {
    let redis = Redis::start().await;
    let findings = redis.backend().preflight(LONG).await;
    assert!(findings.iter().all(|finding| finding.check != "lock_delay"), "{findings:#?}");

    let backend = delayed(&redis, LONG);
    for findings in [backend.quick_preflight(LONG).await, backend.preflight(LONG).await] {
        let running = finding(&findings, "lock_delay");
        assert!(running.level == Level::Warning && running.found.starts_with("lock_delay blocks new grants"));
        assert!(findings.iter().all(|finding| finding.level != Level::Refused), "{findings:#?}");
    }
    assert_eq!(finding(&backend.preflight(LONG).await, "rights").level, Level::Good);
    // Concurrent requests would share a batch.
    futures_util::future::join_all((0..8).map(|_| backend.preflight(LONG))).await;
    assert_eq!(redis.query::<Vec<String>>(&["KEYS", "*delay*"]).await, [""; 0]);
    // Only the preflight's own claim is exempt, and not its name.
    assert_delayed(backend.try_acquire(&claim(lock_core::Claim::on_trial().name.as_str())).await);
    assert!(finding(&backend.quick_preflight(LONG).await, "lock_delay").found.contains("for another"));
    assert_eq!(redis.query::<String>(&["GET", "lock:\tdelay values"]).await, "600000");

    set_marker(&redis, 0).await;
    let findings = backend.preflight(LONG).await;
    assert!(findings.iter().all(|finding| finding.level <= Level::Note), "{findings:#?}");
    assert!(finding(&findings, "lock_delay").found.starts_with("not covered: clients without"), "{findings:#?}");
    assert!(!finding(&findings, "persistence").consequence.contains("two concurrent"), "{findings:#?}");

    let findings = redis.backend().preflight(LONG).await;
    let ignored = finding(&findings, "lock_delay");
    assert!(ignored.level == Level::Warning && ignored.found.contains("this one does not"), "{ignored:?}");
}

pub(crate) async fn the_preflight_warns_of_an_old_primary_unless_all_replicas_confirm() {
    let group = sentinel_group().await;
    for (replicas, warnings) in [(0, 1), (1, 1), (2, 0)] {
        let findings = backend_at(&format!("{}?lock_delay=10m&replicas={replicas}", group.url())).preflight(LONG).await;
        let found = findings.iter().filter(|it| it.level == Level::Warning && it.consequence.contains("old primary"));
        assert_eq!(found.count(), warnings, "{findings:#?}");
    }
}

pub(crate) async fn a_cluster_has_one_marker_and_a_migration_starts_a_delay() {
    let cluster = cluster(2, 0).await;
    let backend = backend_at(&format!("{}?lock_delay=10m&prefix={{b}}:", cluster.url()));
    let info = cluster.command(0, "INFO").await.unwrap();
    cluster.command(0, &format!("SET \"{{b}}:\\tdelay\" \"{}\"", marker(&info, 0))).await.unwrap();
    let held = claim("{a}");
    for claim in [&held, &claim("{c}"), &claim("d")] {
        acquires(&backend, claim).await;
    }
    assert_eq!(finding(&backend.quick_preflight(LONG).await, "lock_delay").level, Level::Good);

    soon(cluster.begin_migration(SLOT, 0, 1)).await;
    soon(cluster.finish_migration(SLOT, 0, 1)).await;
    assert_delayed(backend.try_acquire(&claim("e")).await);
    assert!(matches!(backend.extend(&held).await.unwrap(), Extension::Extended { .. }));
    assert_eq!(finding(&backend.quick_preflight(LONG).await, "lock_delay").level, Level::Warning);
}
