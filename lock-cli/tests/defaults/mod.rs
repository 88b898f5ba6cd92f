//! etcd and ZooKeeper with their default timing and many clients. Other tests shorten the ticks, and hold few locks.
mod conformance;
mod elections;
mod ensemble;
mod logins;
mod paused_leader;

use lock_lab::{ETCD, Extra, POSTGRES, ZOOKEEPER, tests};
use lock_matrix::Tests;

pub(crate) fn register(tests: &mut Tests) {
    let on_etcd = Extra::DEFAULTS.tests(tests![
        elections::etcd_holders_survive_each_failure_of_the_leader,
        elections::etcd_holders_survive_if_their_auth_tokens_have_expired_elsewhere,
        logins::etcd_serves_40_jobs_with_at_most_3_logins_each,
        paused_leader::etcd_revokes_live_leases,
        paused_leader::etcd_successors_wait_for_a_takeover_delay,
        paused_leader::etcd_holders_are_notified_and_a_fence_rejects_their_writes,
    ]);
    let on_zookeeper = Extra::DEFAULTS.tests(tests![elections::zookeeper_holders_survive_each_failure_of_the_leader]);
    let on_postgres =
        Extra::DEFAULTS.tests(tests![conformance::the_newest_suite_needs_half_of_the_connections_of_postgres]);
    tests.add(Some(ETCD), on_etcd);
    tests.add(Some(POSTGRES), on_postgres);
    tests.add(Some(ZOOKEEPER), on_zookeeper);
}
