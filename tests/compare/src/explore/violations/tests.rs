use lock_conformance::Event;
use lock_core::FencingToken;

use super::*;
use crate::explore::incident::Injected;
use crate::explore::occurrences::{Topology, occurrences};
use crate::explore::roles::{Promotion, Roles};
use crate::explore::schedule::{ServerFault, Step};
use crate::hazard::Assumptions;
use crate::trial_log::Effect;

const TTL: Duration = Duration::from_secs(2);
const KILL: Fault = Fault::Server(0, ServerFault::Kill);
const PAUSE: Fault = Fault::Server(0, ServerFault::Pause);

fn at(seconds: u64) -> BootTime {
    BootTime::from_boot(Duration::from_secs(seconds))
}

fn event(worker: u64, seconds: u64, what: What) -> Line {
    Event::new(at(seconds), worker << 32, "a".parse().unwrap(), what).into()
}

fn hold(worker: u64, token: u64, [granted, until]: [u64; 2]) -> Vec<Line> {
    let grant = What::Granted { token: FencingToken::new(token).unwrap(), until: at(until) };
    vec![event(worker, granted, What::Asks), event(worker, granted, grant)]
}

fn effect(worker: u64, seconds: u64, fence: Fence, deed: Access) -> Vec<Line> {
    vec![Line::Effect(Effect { at: at(seconds), name: "a".parse().unwrap(), fence, op: worker << 32, deed })]
}

/// Returns a fault that lasts between the given seconds. Servers 0 and 1 count as primaries, and server 2 as a replica.
fn incident(fault: Fault, target: usize, [from, until]: [u64; 2]) -> Incident {
    let injected = Injected { target, was_primary: target < 2, description: String::new() };
    Incident { step: Step { start: 0.0, duration: 0.0, fault }, injected, span: Span::new(at(from), at(until)) }
}

/// Returns a round on three servers. `promotions` lists the seconds at which server 1 is promoted.
fn round(url: &str, lines: &[Vec<Line>], incidents: &[Incident], promotions: &[u64]) -> Round {
    let topology = Topology { servers: 3, data_servers: 3, waits_for_all_replicas: url.contains("replicas=2") };
    let mut roles = Roles::default();
    for second in promotions {
        roles.promotions.push(Promotion { server: 1, span: Span::new(at(*second), at(*second)) });
    }
    Round {
        ttl: TTL,
        duration: Duration::ZERO,
        stuck: Vec::new(),
        topology,
        assumptions: Assumptions::of(url, crate::client(url).unwrap().capabilities()),
        incidents: incidents.to_vec(),
        hazards: occurrences(incidents, &roles, topology, TTL),
        lines: lines.concat(),
    }
}

fn found(round: &Round) -> Vec<(Kind, Option<Hazard>)> {
    violations(round).iter().map(|violation| (violation.kind, violation.cause)).collect()
}

/// Returns the cause that is found for two overlapping holds: one from second 20 to 25, and one from second 24 to 26.
fn cause_of_overlap(url: &str, incidents: &[Incident], promotions: &[u64]) -> Option<Hazard> {
    let found = found(&round(url, &[hold(1, 1, [20, 25]), hold(2, 2, [24, 26])], incidents, promotions));
    let [(Kind::TwoHolders, cause)] = found[..] else { panic!("{found:?}") };
    cause
}

#[test]
fn only_a_declared_hazard_at_the_right_time_explains_two_holders() {
    let restart = |time| [incident(KILL, 0, time)];
    assert_eq!(cause_of_overlap("redis://a", &restart([22, 23]), &[]), Some(Hazard::Restart));
    assert_eq!(cause_of_overlap("redis://a", &restart([10, 18]), &[]), None);
    assert_eq!(cause_of_overlap("redis://a", &restart([26, 27]), &[]), None);
    assert_eq!(cause_of_overlap("redis://a?lock_delay=2s", &restart([22, 23]), &[22]), None);
    assert_eq!(cause_of_overlap("zookeeper://a", &restart([22, 23]), &[22]), None);
}

#[test]
fn a_failover_is_no_hazard_if_all_replicas_confirm() {
    assert_eq!(cause_of_overlap("redis+sentinel://a/main?replicas=1", &[], &[22]), Some(Hazard::Failover));
    assert_eq!(cause_of_overlap("redis+sentinel://a/main?replicas=2", &[], &[22]), None);
}

#[test]
fn a_fault_of_a_replica_explains_nothing_unless_it_is_promoted() {
    let url = "redis+sentinel://a/main?replicas=2";
    let jump = Fault::Server(1, ServerFault::ClockJump(1.0));
    for (fault, hazard) in [(KILL, Hazard::Restart), (jump, Hazard::ClockSkew)] {
        let mut incidents = [incident(fault, 1, [21, 22])];
        incidents[0].injected.was_primary = false;
        assert_eq!(cause_of_overlap(url, &incidents, &[]), None);
        assert_eq!(cause_of_overlap(url, &incidents, &[23]), Some(hazard));
    }
}

#[test]
fn a_planned_failover_counts_even_if_the_promotion_is_observed_late() {
    let planned = [incident(Fault::PlannedFailover, 0, [22, 23])];
    assert_eq!(cause_of_overlap("redis://a", &planned, &[27]), Some(Hazard::Failover));
}

#[test]
fn redlock_has_to_survive_the_restarts_of_a_minority() {
    let cause = |target, time| {
        cause_of_overlap("redlock://a,b,c", &[incident(KILL, target, time), incident(KILL, 0, [22, 23])], &[])
    };
    assert_eq!(cause(1, [20, 21]), Some(Hazard::MajorityRestart));
    assert_eq!(cause(0, [20, 21]), None);
    assert_eq!(cause(1, [10, 11]), None);
}

#[test]
fn a_paused_etcd_member_is_a_hazard_only_if_it_led_and_was_replaced() {
    let cause = |target, promotions| cause_of_overlap("etcd://a", &[incident(PAUSE, target, [15, 23])], promotions);
    assert_eq!(cause(0, &[17]), Some(Hazard::PausedLeader));
    assert_eq!(cause(0, &[]), None);
    assert_eq!(cause(2, &[17]), None);
}

#[test]
fn a_restart_explains_a_stale_write_on_the_baseline_but_not_on_the_backend() {
    let fence = Fence::ReadsAndWrites;
    let lines = [
        hold(1, 7, [20, 21]),
        hold(2, 1, [24, 26]),
        effect(2, 24, fence, Access::ReadRefused),
        effect(1, 25, fence, Access::Written(1)),
    ];
    let restart = [incident(KILL, 0, [22, 23])];
    for (url, cause) in [("redis-counter://a", Some(Hazard::Restart)), ("redis://a", None)] {
        assert_eq!(found(&round(url, &lines, &restart, &[])), [(Kind::BadToken, cause), (Kind::StaleWrite, cause)]);
    }
}

#[test]
fn a_job_may_run_once_in_each_period() {
    let runs = |second_period| {
        let run = |worker, seconds, period| effect(worker, seconds, Fence::None, Access::Written(period));
        found(&round(
            "etcd://a",
            &[hold(1, 1, [20, 21]), run(1, 20, 5), hold(2, 2, [22, 23]), run(2, 22, second_period)],
            &[],
            &[],
        ))
    };
    assert_eq!(runs(5), [(Kind::RepeatedJob, None)]);
    assert_eq!(runs(6), []);
}

#[test]
fn a_loss_counts_if_its_worker_and_a_majority_were_healthy() {
    let lines = [hold(1, 1, [20, 25]), vec![event(1, 25, What::Lost)]];
    let losses = |incidents: &[Incident]| healthy_losses(&round("etcd://a", &lines, incidents, &[]));
    let paused_worker = |number, time| incident(Fault::Worker(0, WorkerFault::Pause), number, time);
    assert_eq!(losses(&[incident(PAUSE, 0, [21, 26]), paused_worker(2, [21, 26]), paused_worker(1, [5, 10])]), 1);
    assert_eq!(losses(&[incident(PAUSE, 0, [21, 26]), incident(KILL, 1, [22, 23])]), 0);
    assert_eq!(losses(&[paused_worker(1, [21, 24])]), 0);
}
