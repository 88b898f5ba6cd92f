//! Compatibility with earlier releases: lockctl's interface, the stored formats, and mixed-version operation.
//!
//! The pins and fixtures also run against the released binaries, which shows that they describe those releases.

mod file_store;
mod formats;
mod interface_064b90e;
mod mixed;
mod postgres_store;
mod shared;
mod store;
mod watermarks;

use lock_lab::{POSTGRES, REDIS, tests};

use crate::support::Locks;
use crate::support::deployment::Kind;
use crate::support::registry::{Tests, calls, needing};
use crate::support::version::Version::{Current, Released};

/// The tests that every backend runs.
macro_rules! current_version {
    ($kind:ident) => {
        calls![
            formats::are_read(Kind::$kind, Current),
            formats::are_written(Kind::$kind, Current),
            shared::exclude_a_writer(Kind::$kind, Current),
            shared::are_shown_and_force_released(Kind::$kind),
            shared::give_way_to_a_writer(Kind::$kind),
            watermarks::are_stored_apart_from_locks(Kind::$kind, Current),
        ]
    };
}

/// Adds the tests against a release.
macro_rules! on_backends {
    ($($kind:ident),+) => {
        [$(needing(
            Kind::$kind.program(),
            current_version!($kind),
            calls![
                formats::are_read(Kind::$kind, Released("064b90e")),
                formats::are_written(Kind::$kind, Released("064b90e")),
                mixed::hand_over(Kind::$kind, Released("064b90e")),
                mixed::contend(Kind::$kind, Released("064b90e")),
                mixed::list_and_inspect(Kind::$kind, Released("064b90e")),
                mixed::force_release(Kind::$kind, Released("064b90e")),
                shared::exclude_a_writer(Kind::$kind, Released("064b90e")),
                shared::contend(Kind::$kind, Released("064b90e")),
                shared::are_force_released_by(Kind::$kind, Released("064b90e")),
                watermarks::are_stored_apart_from_locks(Kind::$kind, Released("064b90e")),
            ],
        )),+].concat()
    };
}

pub(crate) fn tests() -> Tests {
    let interface = needing(
        Some(REDIS),
        calls![
            interface_064b90e::flags(Current),
            interface_064b90e::exit_statuses(Current),
            interface_064b90e::json_fields(Current),
        ],
        calls![
            interface_064b90e::flags(Released("064b90e")),
            interface_064b90e::exit_statuses(Released("064b90e")),
            interface_064b90e::json_fields(Released("064b90e")),
        ],
    );
    let restored = needing(None, tests![backends_report_ceiling_beside_ttl_per], []);
    let sentinel = needing(Some(REDIS), [], calls![mixed::hand_over_with_sentinel(Kind::Redis, Released("064b90e"))]);
    let file = needing(
        None,
        calls![shared::are_refused_for_a_paused_writer(Kind::File)],
        calls![shared::a_dead_reader_blocks(Kind::File, Released("064b90e"))],
    );
    let backends = on_backends!(File, Redis, Redlock, Etcd, ZooKeeper);
    // No release has this backend yet.
    let postgres = needing(Some(POSTGRES), current_version!(Postgres), []);
    [interface, restored, sentinel, file, backends, postgres].concat()
}

async fn backends_report_ceiling_beside_ttl_per() {
    for backend in Locks::new().json(&["backends", "--json"]).await.as_array().unwrap() {
        assert!(backend["ceiling"].is_string() && backend["ceiling"] == backend["ttl_per"], "{backend}");
    }
}
