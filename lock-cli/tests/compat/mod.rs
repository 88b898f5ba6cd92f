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
mod names;
mod postgres_store;
mod primitives;
mod s3_store;
mod shared;
pub(crate) mod store;
mod tickets;
mod watermarks;

use lock_lab::{Extra, REDIS, tests};
use lock_matrix::Kind::{self, Etcd, File, Kubernetes, MySql, Postgres, Redis, RedisCluster, Redlock, S3, ZooKeeper};
use lock_matrix::{Tests, calls};

use crate::support::Locks;
use crate::support::version::Version::{Current, Released};
use crate::tickets::WITHOUT_TICKETS;

// The backends of each release.
pub(crate) const IN_064B90E: &[Kind] = &[File, Redis, Redlock, Etcd, ZooKeeper];
const IN_98077D3: &[Kind] = &[File, Redis, RedisCluster, Redlock, Etcd, ZooKeeper, Postgres];
pub(crate) const IN_B632B36B: &[Kind] =
    &[File, Redis, RedisCluster, Redlock, Etcd, ZooKeeper, Postgres, MySql, Kubernetes, S3];

pub(crate) fn register(tests: &mut Tests) {
    let on_redis = calls![
        interface_064b90e::flags(Current),
        interface_064b90e::exit_statuses(Current),
        interface_064b90e::json_fields(Current),
        interface::is_kept("b632b36b", Current),
        interface::is_kept("b0597589", Current),
        lock_delay::the_list_is_written_and_read(Current),
        lock_delay::the_marker_is_written_and_read(Current),
        migration::records_are_read(Current),
        migration::records_are_written(Current),
        tickets::format_1_is_read_and_written(),
    ];
    let with_releases = calls![
        interface_064b90e::flags(Released("064b90e")),
        interface_064b90e::exit_statuses(Released("064b90e")),
        interface_064b90e::json_fields(Released("064b90e")),
        interface::is_kept("98077d3", Released("98077d3")),
        interface::is_kept("b632b36b", Released("b632b36b")),
        interface::is_kept("b0597589", Released("b0597589")),
        lock_delay::the_list_is_written_and_read(Released("b0597589")),
        lock_delay::the_marker_is_written_and_read(Released("b632b36b")),
        lock_delay::the_marker_is_written_and_read(Released("b0597589")),
        migration::records_are_read(Released("98077d3")),
        migration::records_are_read(Released("b632b36b")),
        migration::records_are_read(Released("b0597589")),
        migration::records_are_written(Released("98077d3")),
        migration::records_are_written(Released("b632b36b")),
        migration::records_are_written(Released("b0597589")),
        shared::a_dead_reader_blocks(File, Released("064b90e")),
    ];
    tests.add(Some(REDIS), on_redis);
    tests.add(Some(REDIS), Extra::RELEASES.tests(with_releases));
    tests.add(None, calls![interface::is_kept("98077d3", Current), shared::are_refused_for_a_paused_writer(File)]);
    tests.add(None, tests![backends_report_ceiling_beside_ttl_per]);

    tests.on_each(shared::are_shown_and_force_released).and_cluster().in_ci(&[File, Redis, Etcd]);
    tests.on_each(shared::give_way_to_a_writer).and_cluster().in_ci(&[File, Redis, Etcd]);
    tests.on_each_with(shared::exclude_a_writer, Current).and_cluster().in_ci(Kind::FAST);
    tests.on_each_with(primitives::a_limit_is_raised, Current).and_cluster().in_ci(&[File, Redis]);
    tests.on_each_with(formats::are_read, Current).only(IN_B632B36B).in_ci(IN_98077D3).in_group(Extra::RELEASES);
    tests.on_each_with(formats::are_written, Current).only(IN_B632B36B).in_ci(IN_98077D3).in_group(Extra::RELEASES);
    // On the other backends a watermark is a record, which the fixtures of their crates have.
    tests.on_each_with(watermarks::are_stored_apart_from_locks, Current).only(IN_98077D3).in_ci(IN_98077D3);
    tests
        .on_each_with(names::are_written_and_read, Current)
        .only(IN_B632B36B)
        .in_ci(&[Redis])
        .in_group(Extra::RELEASES);

    register_release(tests, "064b90e", IN_064B90E);
    register_release(tests, "98077d3", IN_98077D3);
    register_release(tests, "b632b36b", IN_B632B36B);
    register_release(tests, "b0597589", IN_B632B36B);
}

fn register_release(tests: &mut Tests, commit: &'static str, kinds: &[Kind]) {
    let release = Released(commit);
    tests.on_each_with(formats::are_read, release).only(kinds).in_group(Extra::RELEASES);
    tests.on_each_with(formats::are_written, release).only(kinds).in_group(Extra::RELEASES);
    tests.on_each_with(mixed::hand_over, release).only(kinds).in_group(Extra::RELEASES);
    tests.on_each_with(mixed::contend, release).only(kinds).in_group(Extra::RELEASES);
    tests.on_each_with(mixed::list_and_inspect, release).only(kinds).in_group(Extra::RELEASES);
    tests.on_each_with(mixed::force_release, release).only(kinds).in_group(Extra::RELEASES);
    tests
        .on_each_with(tickets::a_detached_lock_excludes, release)
        .only(kinds)
        .except(WITHOUT_TICKETS, "it has no tickets")
        .in_group(Extra::RELEASES);
    tests.on_each_with(shared::exclude_a_writer, release).only(kinds).in_group(Extra::RELEASES);
    tests.on_each_with(shared::contend, release).only(kinds).in_group(Extra::RELEASES);
    tests.on_each_with(mixed::hand_over_with_sentinel, release).only(&[Redis]).in_group(Extra::RELEASES);
    tests
        .on_each_with(watermarks::are_stored_apart_from_locks, release)
        .only(kinds)
        .except(&[MySql, Kubernetes, S3], "a watermark is a record")
        .in_group(Extra::RELEASES);
    if ["064b90e", "98077d3", "b632b36b"].contains(&commit) {
        tests.on_each_with(mixed::share_a_namespace, release).only(kinds).in_group(Extra::RELEASES);
    } else {
        tests.on_each_with(names::are_written_and_read, release).only(kinds).in_group(Extra::RELEASES);
    }
    if commit == "064b90e" {
        tests.on_each_with(shared::are_force_released_by, release).only(kinds).in_group(Extra::RELEASES);
        return;
    }
    tests.on_each_with(primitives::many_readers_share_a_lock, release).only(&[RedisCluster]).in_group(Extra::RELEASES);
    tests.on_each_with(primitives::readers_share_a_lock, release).only(kinds).in_group(Extra::RELEASES);
    tests.on_each_with(primitives::permits_have_one_limit, release).only(kinds).in_group(Extra::RELEASES);
    tests.on_each_with(primitives::a_limit_is_raised, release).only(kinds).in_group(Extra::RELEASES);
    tests.on_each_with(primitives::a_period_runs_once, release).only(kinds).in_group(Extra::RELEASES);
    tests.on_each_with(migration::is_shared_with, release).only(kinds).in_group(Extra::RELEASES);
}

async fn backends_report_ceiling_beside_ttl_per() {
    for backend in Locks::new().json(&["backends", "--json"]).await.as_array().unwrap() {
        assert!(backend["ceiling"].is_string() && backend["ceiling"] == backend["ttl_per"], "{backend}");
    }
}
