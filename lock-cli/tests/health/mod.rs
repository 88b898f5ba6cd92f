//! The health check and doctor fail whenever a service grants no locks, and a health check leaves it as it was.
mod admin;
mod faults;
mod files;
mod side_effects;
mod small_disk;
mod verdicts;

use std::time::Duration;

use lock_lab::{ETCD, Extra, REDIS, tests};
use lock_matrix::Kind::{self, Etcd, Kubernetes, MySql, Postgres, Redis, S3};
use lock_matrix::{Tests, calls};

use self::files::FileFault::{Denied, Full, Missing, ReadOnly};
use crate::connect::containers;

pub(crate) fn register(tests: &mut Tests) {
    let distance = Some(Duration::from_millis(70));
    tests.on_servers(faults::refused_connections).in_ci(&[Redis]);
    tests.on_servers(faults::an_unresponsive_service).and_cluster();
    tests.on_each_with(faults::a_withdrawn_permission, None).on_servers().and_cluster().in_ci(&[Redis, Postgres]);
    tests.on_each_with(faults::a_withdrawn_permission, distance).on_servers();
    tests
        .on_servers(faults::a_full_service)
        .except(&[Postgres, MySql], "it has no quota, so `a_database_on_a_full_disk` covers it")
        .and_cluster()
        .in_ci(&[Redis]);
    tests
        .on_servers(faults::a_read_only_service)
        .except(&[Etcd, Kubernetes, S3], "it has no read-only mode")
        .and_cluster()
        .in_ci(&[Postgres]);
    if containers::are_permitted() {
        tests.add(None, calls![files::test(Missing), files::test(Denied), files::test(Full), files::test(ReadOnly)]);
        tests.on_each(faults::a_database_on_a_full_disk).only(&[Postgres, MySql]);
    }
    tests.on_each(side_effects::checks_of_many_clients_pass_beside_held_locks).and_cluster().in_ci(&[Kind::File, Etcd]);
    tests.add(None, tests![side_effects::file_checks_leave_nothing_that_grows]);
    tests.add(Some(REDIS), tests![side_effects::a_check_does_not_start_a_lock_delay]);
    tests.add(Some(ETCD), tests![side_effects::an_etcd_check_adds_no_revision_and_no_lease]);
    tests.add(Some(ETCD), Extra::MIGRATION.tests(tests![faults::either_service_of_a_migration_is_full]));
}
