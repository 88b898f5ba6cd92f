//! lockctl with pasted URLs, saved files and foreign stored data. Every run has 1 GB of address space.

mod command;
mod environment;
mod files;
mod mock;
mod oversized;
mod records;
mod responses;
mod secrets;
mod text;
mod urls;

use lock_lab::{Extra, POSTGRES, REDIS, tests};
use lock_matrix::Kind::{self, Etcd, File, Kubernetes, MySql, Redis, RedisCluster};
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
        command::a_variable_that_is_too_long_is_refused,
        command::an_environment_that_is_too_large_is_refused,
        responses::an_endless_response_is_refused,
        responses::a_listing_that_repeats_a_page_ends,
        responses::a_listing_that_cannot_continue_is_not_complete,
        responses::a_credential_program_may_log_up_to_a_limit,
        text::a_suggested_name_or_path_can_be_pasted,
        text::the_metrics_file_has_the_exact_name,
        text::a_servers_error_cannot_reorder_the_terminal,
    ];
    let on_redis = tests![
        secrets::a_planted_secret_never_appears_in_output,
        records::a_timestamp_in_microseconds_is_unknown,
        records::controls_are_escaped_in_json,
        records::a_huge_value_is_truncated,
        text::a_suggested_name_from_the_server_can_be_pasted,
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
    tests.add(None, Extra::SLOW.tests(tests![responses::json_just_below_the_limit_fits_in_memory]));
    tests.add(None, calls![environment::only_inherited_requirements_are_dropped(Current)]);
    tests.add(None, Extra::RELEASES.tests(with_releases));
    tests.add(Some(REDIS), on_redis);
    tests.add(Some(POSTGRES), on_postgres);
    tests.on_servers(secrets::in_files).in_ci(Kind::FAST);
    tests.on_servers(secrets::in_key_files).in_ci(&[Redis]);
    tests.on_each(urls::surrounding_whitespace_is_ignored).in_ci(&[File, Redis]);
    tests.on_each(urls::reach_the_same_lock_or_are_refused).only(IN_064B90E).in_ci(Kind::FAST);
    tests.on_each(urls::literal_forms_reach_the_old_locks).only(IN_064B90E).in_group(Extra::RELEASES);
    tests.on_each(oversized::one_record_breaks_no_listing_and_can_be_released).in_ci(&[File, Redis, MySql]);
    tests
        .on_each(oversized::large_neighbours_do_not_hide_a_lock)
        .only(&[Redis, Etcd, MySql, Kubernetes])
        .in_ci(&[Etcd]);
    tests
        .on_each(records::never_cause_a_panic)
        .only(IN_B632B36B)
        .except(&[RedisCluster], "its values are those of Redis")
        .in_ci(&[File]);
}
