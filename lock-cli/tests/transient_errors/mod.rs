//! Services that are briefly unavailable, slow or misconfigured, and what a job costs them.
mod cost;
mod fault_proxy;
mod holders;
mod slow;
mod start;

use lock_lab::{Extra, MARIADB, MINIO, tests};
use lock_matrix::Kind::{self, Etcd, MySql, Postgres, Redis, S3};
use lock_matrix::Tests;

use self::fault_proxy::Fault;

pub(crate) fn register(tests: &mut Tests) {
    let on_s3 = tests![
        cost::a_job_on_amazon_s3_sends_no_probe,
        holders::a_resent_write_does_not_fail_a_job,
        start::a_long_stall_neither_skips_a_job_nor_sends_mail,
        start::a_job_waits_as_long_as_the_server_requests,
    ];
    tests.add(Some(MINIO), on_s3);
    tests.add(Some(MARIADB), Extra::MATRIX.tests(tests![start::a_job_outlasts_the_lock_of_a_backup]));
    for fault in [Fault::LoseRequest, Fault::LoseResponse] {
        tests.on_each_with(start::a_job_runs_once_whichever_request_fails, fault).on_servers().in_ci(&[Redis]);
    }
    tests.on_servers(start::periodic_jobs_permits_and_sets_survive_any_lost_response);
    tests.on_servers(start::connect_retries_a_short_lived_error).in_ci(&[Redis, Postgres, MySql, S3]);
    tests.on_servers(start::a_refused_connection_is_not_retried).in_ci(Kind::FAST);
    tests.on_servers(start::a_short_lived_error_does_not_make_a_job_wait_for_a_holder).in_ci(&[Redis]);
    tests.on_servers(cost::a_short_job_does_little_more_than_lock).in_ci(&[Redis, Etcd, MySql]);
    tests.on_servers(slow::a_call_survives_while_each_response_is_in_time).in_ci(&[S3]);
    tests.on_servers(slow::extensions_may_take_longer_than_op_timeout);
    tests.on_servers(holders::a_waiter_outlasts_rejected_logins_and_backs_off);
    tests.on_servers(holders::a_holder_keeps_its_certificates_if_their_files_disappear).in_ci(&[Redis]);
    tests.on_servers(holders::a_loss_names_the_failure_and_the_server).in_ci(&[Redis]);
}
