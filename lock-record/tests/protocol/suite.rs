//! The protocol passes the conformance suite, and fails it without any one of its safeguards.
use std::future::ready;

use lock_conformance::{Entry, Evidence, Need, Outcome, Service, Suite, cases};
use lock_record::{Kind, TokenSource};

use crate::store::{Mutation, Server};

fn suite(tokens: TokenSource, mutation: Option<Mutation>) -> Suite {
    let start = move || {
        let mut server = Server::new(tokens);
        server.mutation = mutation;
        // One of the two suites has the optional features.
        server.can_skip_read = tokens == TokenSource::Revision;
        server.properties.has_cheap_writes = tokens == TokenSource::Revision;
        Ok::<_, String>(service(&server))
    };
    Suite::starting("record", start).with_paused_time().with_strict_mode().with_version(Suite::VERSION)
}

fn service(server: &Server) -> Service {
    let direct = server.clone();
    let linked = server.clone();
    let evicted = server.clone();
    let observed = server.clone();
    Service::new(move || direct.backend())
        .with_link(move || linked.link())
        .with_evict(move |name| {
            let key = Kind::Lock.key(&name);
            let mut record = evicted.state.borrow().get(&key).unwrap().record.unwrap();
            record.holders.clear();
            evicted.state.send_modify(|state| state.set(&key, record.encode()));
            ready(())
        })
        .with_look(move |name| {
            let record = observed.state.borrow().get(&Kind::Lock.key(&name)).map(|stored| stored.record.unwrap());
            let deadlines = record.iter().flat_map(|record| {
                record.holders.iter().map(|entry| entry.deadline).chain(record.waiters().map(|(_, deadline)| deadline))
            });
            let remaining = deadlines.map(|deadline| deadline.since(observed.now())).filter(|left| !left.is_zero());
            ready(remaining.map(|remaining| Entry::new().with_remaining(remaining)).collect())
        })
}

fn assert_passes(suite: &Suite) {
    let unmet = [Need::Fifo, Need::Processes, Need::RealTime, Need::Restart];
    let failures = Vec::from_iter(cases().filter_map(|case| match suite.outcome(case) {
        Outcome::Passed => None,
        Outcome::Skipped(_) if case.needs().iter().any(|need| unmet.contains(need)) => None,
        Outcome::Failed(failure) => Some(format!("{}: {failure}", case.name())),
        other => Some(format!("{}: {other:?}", case.name())),
    }));
    assert!(failures.is_empty(), "{}", failures.join("\n"));
}

#[test]
fn the_suite_passes_with_tokens_from_revisions() {
    assert_passes(&suite(TokenSource::Revision, None));
}

#[test]
fn the_suite_passes_with_tokens_from_the_clock() {
    assert_passes(&suite(TokenSource::Clock, None));
}

#[test]
fn the_suite_catches_each_mutant_by_a_wrong_result() {
    for (mutation, group) in [
        (Mutation::NoNonce, "5_no_resurrection::"),
        (Mutation::NoClockStep, "2_floor::"),
        (Mutation::CreationWithHolder, "5_no_resurrection::"),
        (Mutation::OneDeadlineForAllReaders, "shared_holding::"),
    ] {
        let suite = suite(TokenSource::Clock, Some(mutation));
        let is_proof = |outcome| matches!(outcome, Outcome::Failed(failure) if failure.evidence == Evidence::Answer);
        let case = cases().find(|case| case.name().starts_with(group) && is_proof(suite.outcome(case)));
        println!("{mutation:?}: {}", case.unwrap_or_else(|| panic!("{mutation:?} is not caught")).name());
    }
}
