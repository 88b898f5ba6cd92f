//! Compatibility with earlier releases: lockctl's interface, the stored formats, and mixed-version operation.
//!
//! The pins and fixtures also run against the released binaries, which shows that they describe those releases.
mod file_store;
mod formats;
mod interface;
mod interface_064b90e;
mod kubernetes_store;
mod lock_delay;
mod migration;
mod mixed;
mod mysql_store;
pub(crate) mod postgres_store;
mod primitives;
mod s3_store;
mod shared;
pub(crate) mod store;
mod watermarks;

use lock_lab::{REDIS, tests};

use crate::support::Locks;
use crate::support::deployment::Kind;
use crate::support::registry::{Tests, calls, needing};
use crate::support::version::Version::{Current, Released};

/// The tests that need no released binary.
macro_rules! current_version {
    ($($kind:ident),+) => {
        [$(needing(
            Kind::$kind.program(),
            calls![
                formats::are_read(Kind::$kind, Current),
                formats::are_written(Kind::$kind, Current),
                shared::exclude_a_writer(Kind::$kind, Current),
                shared::are_shown_and_force_released(Kind::$kind),
                shared::give_way_to_a_writer(Kind::$kind),
                watermarks::are_stored_apart_from_locks(Kind::$kind, Current),
                primitives::a_limit_is_raised(Kind::$kind, Current),
            ],
            [],
        )),+].concat()
    };
}

/// The tests that every release runs on each of its backends, and `$more` of them.
macro_rules! with_release {
    ($release:literal on $($kind:ident),+: $more:tt) => {
        [$(with_release!(@one $release, $kind, $more)),+].concat()
    };
    (@one $release:literal, $kind:ident, [$($more:path),+]) => {
        needing(
            Kind::$kind.program(),
            [],
            calls![
                formats::are_read(Kind::$kind, Released($release)),
                formats::are_written(Kind::$kind, Released($release)),
                mixed::hand_over(Kind::$kind, Released($release)),
                mixed::contend(Kind::$kind, Released($release)),
                mixed::list_and_inspect(Kind::$kind, Released($release)),
                mixed::force_release(Kind::$kind, Released($release)),
                shared::exclude_a_writer(Kind::$kind, Released($release)),
                shared::contend(Kind::$kind, Released($release)),
                $($more(Kind::$kind, Released($release))),+
            ],
        )
    };
}

/// These run only with the releases, since they start many slow servers. Each backend's own tests have a fixture too.
macro_rules! current_record_formats {
    ($($kind:ident),+) => {
        [$(needing(
            Kind::$kind.program(),
            [],
            calls![formats::are_read(Kind::$kind, Current), formats::are_written(Kind::$kind, Current)],
        )),+].concat()
    };
}

pub(crate) fn tests() -> Tests {
    let on_redis = needing(
        Some(REDIS),
        calls![
            interface_064b90e::flags(Current),
            interface_064b90e::exit_statuses(Current),
            interface_064b90e::json_fields(Current),
            interface::is_kept("b632b36b", Current),
            lock_delay::the_marker_is_written_and_read(Current),
            migration::records_are_read(Current),
            migration::records_are_written(Current),
        ],
        calls![
            interface_064b90e::flags(Released("064b90e")),
            interface_064b90e::exit_statuses(Released("064b90e")),
            interface_064b90e::json_fields(Released("064b90e")),
            interface::is_kept("b632b36b", Released("b632b36b")),
            lock_delay::the_marker_is_written_and_read(Released("b632b36b")),
            migration::records_are_read(Released("98077d3")),
            migration::records_are_read(Released("b632b36b")),
            migration::records_are_written(Released("98077d3")),
            migration::records_are_written(Released("b632b36b")),
            mixed::hand_over_with_sentinel(Kind::Redis, Released("064b90e")),
            mixed::hand_over_with_sentinel(Kind::Redis, Released("98077d3")),
            mixed::hand_over_with_sentinel(Kind::Redis, Released("b632b36b")),
            primitives::many_readers_share_a_lock(Kind::RedisCluster, Released("98077d3")),
            primitives::many_readers_share_a_lock(Kind::RedisCluster, Released("b632b36b")),
        ],
    );
    let local = needing(
        None,
        calls![interface::is_kept("98077d3", Current), shared::are_refused_for_a_paused_writer(Kind::File)],
        calls![
            interface::is_kept("98077d3", Released("98077d3")),
            shared::a_dead_reader_blocks(Kind::File, Released("064b90e")),
        ],
    );
    [
        on_redis,
        local,
        needing(None, tests![backends_report_ceiling_beside_ttl_per], []),
        current_version!(File, Redis, RedisCluster, Redlock, Etcd, ZooKeeper, Postgres),
        current_record_formats!(MySql, Kubernetes, S3),
        with_release!("064b90e" on File, Redis, Redlock, Etcd, ZooKeeper: [
            watermarks::are_stored_apart_from_locks,
            shared::are_force_released_by
        ]),
        with_release!("98077d3" on File, Redis, RedisCluster, Redlock, Etcd, ZooKeeper, Postgres: [
            watermarks::are_stored_apart_from_locks,
            primitives::readers_share_a_lock,
            primitives::permits_have_one_limit,
            primitives::a_limit_is_raised,
            primitives::a_period_runs_once,
            migration::is_shared_with
        ]),
        with_release!("b632b36b" on File, Redis, RedisCluster, Redlock, Etcd, ZooKeeper, Postgres: [
            watermarks::are_stored_apart_from_locks,
            primitives::readers_share_a_lock,
            primitives::permits_have_one_limit,
            primitives::a_limit_is_raised,
            primitives::a_period_runs_once,
            migration::is_shared_with
        ]),
        with_release!("b632b36b" on MySql, Kubernetes, S3: [
            primitives::readers_share_a_lock,
            primitives::permits_have_one_limit,
            primitives::a_limit_is_raised,
            primitives::a_period_runs_once,
            migration::is_shared_with
        ]),
    ]
    .concat()
}

async fn backends_report_ceiling_beside_ttl_per() {
    for backend in Locks::new().json(&["backends", "--json"]).await.as_array().unwrap() {
        assert!(backend["ceiling"].is_string() && backend["ceiling"] == backend["ttl_per"], "{backend}");
    }
}
