//! lockctl with pasted URLs, saved files and foreign stored data. Every run has 1 GB of address space.

mod environment;
mod files;
mod records;
mod secrets;
mod urls;

use lock_lab::{Extra, POSTGRES, REDIS, tests};

use crate::support::deployment::Kind::{Etcd, File, Postgres, Redis, Redlock, ZooKeeper};
use crate::support::registry::{Tests, calls, needing};
use crate::support::version::Version::{Current, Released};

pub(crate) fn tests() -> Tests {
    let local = tests![
        urls::other_connection_strings_get_an_equivalent_url,
        environment::an_empty_variable_never_selects_local_locks,
        environment::an_overriding_url_meets_the_requirements,
        files::every_spelling_gives_the_same_configuration,
        files::an_error_names_the_format_and_the_cause,
        files::durations_in_flags_follow_the_same_rules,
        files::a_misplaced_or_misspelled_field_causes_a_warning,
        secrets::an_ordinary_mistake_is_not_masked,
        records::names_are_readable_in_any_script,
    ];
    let on_redis = tests![
        secrets::a_planted_secret_never_appears_in_output,
        records::a_timestamp_in_microseconds_is_unknown,
        records::controls_are_escaped_in_json,
        records::a_huge_value_is_truncated,
    ];
    let mut groups = vec![
        needing(None, local, []),
        needing(None, Extra::SLOW.tests(tests![files::oversized_input_is_refused_with_a_short_message]), []),
        needing(Some(REDIS), on_redis, []),
        needing(
            Some(POSTGRES),
            tests![
                urls::postgres_urls_reach_the_same_lock_or_are_refused,
                secrets::a_postgres_role_is_masked_only_if_it_may_be_a_password
            ],
            [],
        ),
        needing(
            None,
            calls![environment::only_inherited_requirements_are_dropped(Current)],
            calls![
                environment::only_inherited_requirements_are_dropped(Released("064b90e")),
                environment::only_inherited_requirements_are_dropped(Released("98077d3")),
                environment::only_inherited_requirements_are_dropped(Released("b632b36b")),
            ],
        ),
    ];
    macro_rules! on_backends {
        ($($kind:ident),+ => with releases $call:path) => {
            groups.extend([$(needing($kind.program(), [], calls![$call($kind)])),+])
        };
        ($($kind:ident),+ => slow $call:path) => {
            groups.extend([$(needing($kind.program(), Extra::SLOW.tests(calls![$call($kind)]), [])),+])
        };
        ($($kind:ident),+ => $call:path) => {
            groups.extend([$(needing($kind.program(), calls![$call($kind)], [])),+])
        };
    }
    on_backends!(File, Redis, Redlock, Etcd, ZooKeeper => urls::reach_the_same_lock_or_are_refused);
    on_backends!(File => records::never_cause_a_panic);
    on_backends!(Redis, Redlock, Etcd, ZooKeeper, Postgres => slow records::never_cause_a_panic);
    on_backends!(Redis, Redlock, Etcd, ZooKeeper, Postgres => secrets::in_files);
    on_backends!(File, Redis, Redlock, Etcd, ZooKeeper => with releases urls::literal_forms_reach_the_old_locks);
    groups.concat()
}
