//! Tests of every fence on its real store. With [`holder::FLAG`], this program is one lock holder.
#![allow(clippy::unwrap_used, reason = "a test that fails")]

mod durability;
mod etcd;
mod file;
mod formats;
mod holder;
mod locks;
mod lost_updates;
mod mysql;
mod object;
mod redis;
mod resource;
mod rules;
mod sql;
mod store;

use std::process::ExitCode;

use lock_lab::{ETCD, Extra, MARIADB, PGPOOL, POSTGRES, REDIS, SEAWEEDFS, tests};
use lock_matrix::{Tests, calls};

use crate::lost_updates::{no_update_is_lost_with_any_lock_backend, updates_are_lost_only_without_the_fence};
use crate::store::Store;

fn main() -> ExitCode {
    if let [_, flag, arguments @ ..] = &Vec::from_iter(std::env::args())[..]
        && flag == holder::FLAG
    {
        return holder::run(arguments);
    }
    let local = tests![
        formats::are_kept_in_files,
        formats::are_kept_in_objects,
        formats::are_kept_in_sqlite,
        file::the_token_is_where_other_programs_store_it,
        file::the_name_of_a_lock_is_refused_unless_all_its_files_fit,
        file::other_data_in_the_token_file_is_kept,
        file::a_write_keeps_permissions_and_links_and_leaves_no_temporary_file,
        file::a_write_waits_for_the_os_lock_and_can_be_cancelled,
        file::a_future_that_is_not_polled_blocks_no_holder,
        object::the_rules_hold_in_memory,
        object::the_format_is_that_of_other_programs_in_memory,
        object::an_ambiguous_first_line_is_refused_and_kept,
        object::an_encoded_object_is_refused_and_kept,
        object::errors_omit_the_url_and_the_response,
        object::a_store_that_lacks_or_ignores_conditions_is_refused,
        object::a_store_that_checks_a_condition_before_the_upload_is_refused,
        durability::sqlite_syncs_the_token_whatever_the_setting,
        sql::sqlite::tables_without_written_work_for_writers,
        sql::sqlite::unsuitable_rows_are_refused_and_kept,
        sql::sqlite::a_rejected_transaction_is_rolled_back,
        sql::sqlite::the_next_holder_waits_for_an_open_transaction,
    ];
    let postgres = tests![
        formats::are_kept_in_postgres,
        sql::postgres::tables_without_written_work_for_writers,
        sql::postgres::unsuitable_rows_are_refused_and_kept,
        sql::postgres::a_rejected_transaction_is_rolled_back,
        sql::postgres::the_next_holder_waits_for_an_open_transaction,
        sql::a_read_sees_one_snapshot_and_blocks_no_holder,
        sql::keys_of_different_types_can_share_a_connection,
        sql::the_fence_holds_at_repeatable_read,
        durability::a_crash_keeps_the_token_despite_asynchronous_commit,
        durability::a_read_on_a_standby_fails,
    ];
    let mysql = tests![
        formats::are_kept_in_mysql,
        mysql::the_fence_holds_at_each_isolation_level_without_autocommit,
        mysql::a_write_logs_a_change_of_the_token_row,
        mysql::unsuitable_tables_and_read_only_servers_are_refused,
    ];
    let pooled = Extra::POSTGRES.tests(tests![durability::reads_reach_the_primary_through_pgpool]);
    let redis = tests![
        formats::are_kept_in_redis,
        redis::the_tokens_have_the_documented_format,
        redis::responses_are_those_of_the_pipeline,
        redis::the_token_survives_commands_that_delete_it_or_fail,
        redis::bad_input_changes_nothing,
    ];
    let etcd = tests![formats::are_kept_in_etcd, etcd::the_token_key_is_compatible_and_protected];
    let s3 = Extra::S3.tests(tests![object::the_format_is_that_of_other_programs_on_s3,]);
    let mut tests = Tests::default();
    tests.add(None, local);
    tests.add(Some(POSTGRES), postgres);
    tests.add(Some(PGPOOL), pooled);
    tests.add(Some(MARIADB), mysql);
    tests.add(Some(REDIS), redis);
    tests.add(Some(ETCD), etcd);
    tests.add(Some(SEAWEEDFS), s3);
    tests.add(None, calls![shared_test("file"), shared_test("sqlite"), shared_test("sqlite_row")]);
    tests.add(Some(POSTGRES), calls![shared_test("postgres"), shared_test("postgres_row")]);
    tests.add(Some(MARIADB), calls![shared_test("mysql"), shared_test("mysql_row")]);
    tests.add(Some(REDIS), calls![shared_test("redis")]);
    tests.add(Some(ETCD), calls![shared_test("etcd")]);
    tests.add(Some(SEAWEEDFS), Extra::S3.tests(calls![shared_test("s3")]));
    let stores = &["file", "sqlite", "postgres", "mysql", "redis", "etcd"][..];
    tests.on_each_with(no_update_is_lost_with_any_lock_backend, stores);
    tests.on_each_with(no_update_is_lost_with_any_lock_backend, &["s3"][..]).in_group(Extra::S3);
    tests.run()
}

async fn shared_test(kind: &'static str) {
    let store = Store::start(kind).await;
    updates_are_lost_only_without_the_fence(&store).await;
    rules::check_all(async |name| store.create(name, rules::OLD_DATA).await, !kind.ends_with("_row")).await;
}
