//! lockctl with pasted URLs, saved files and foreign stored data. Every run has 1 GB of address space.

mod environment;
mod files;
mod records;
mod secrets;
mod urls;

use lock_lab::{Extra, POSTGRES, REDIS, tests};
use lock_matrix::Kind::{self, File, Redis, RedisCluster};
use lock_matrix::{Tests, calls};

use crate::compat::{IN_064B90E, IN_B632B36B};
use crate::support::version::Version::{Current, Released};

pub(crate) fn register(tests: &mut Tests) {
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
    let on_postgres = tests![
        urls::postgres_urls_reach_the_same_lock_or_are_refused,
        secrets::a_postgres_role_is_masked_only_if_it_may_be_a_password,
    ];
    let with_releases = calls![
        environment::only_inherited_requirements_are_dropped(Released("064b90e")),
        environment::only_inherited_requirements_are_dropped(Released("98077d3")),
        environment::only_inherited_requirements_are_dropped(Released("b632b36b")),
        environment::only_inherited_requirements_are_dropped(Released("b0597589")),
    ];
    tests.add(None, local);
    tests.add(None, Extra::SLOW.tests(tests![files::oversized_input_is_refused_with_a_short_message]));
    tests.add(None, calls![environment::only_inherited_requirements_are_dropped(Current)]);
    tests.add(None, Extra::RELEASES.tests(with_releases));
    tests.add(Some(REDIS), on_redis);
    tests.add(Some(POSTGRES), on_postgres);
    tests.on_servers(secrets::in_files).in_ci(Kind::FAST);
    tests.on_servers(secrets::in_key_files).in_ci(&[Redis]);
    tests.on_each(urls::surrounding_whitespace_is_ignored).in_ci(&[File, Redis]);
    tests.on_each(urls::reach_the_same_lock_or_are_refused).only(IN_064B90E).in_ci(Kind::FAST);
    tests.on_each(urls::literal_forms_reach_the_old_locks).only(IN_064B90E).in_group(Extra::RELEASES);
    tests
        .on_each(records::never_cause_a_panic)
        .only(IN_B632B36B)
        .except(&[RedisCluster], "its values are those of Redis")
        .in_ci(&[File]);
}
