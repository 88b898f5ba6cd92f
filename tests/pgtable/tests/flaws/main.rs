//! The suite rejects the manual's store after any one flaw is added to it, on a real server.
#![allow(clippy::unwrap_used, reason = "a test that fails")]

mod flaw;
mod store;
mod watch;

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::process::ExitCode;
use std::sync::Arc;

use libtest_mimic::{Arguments, Trial};
use lock_conformance::relay::link;
use lock_conformance::{Case, Evidence, Outcome, Service, StoreService, Suite};
use lock_lab::{Data, Extra, POSTGRES, Server, postgres, psql, trial};
use tokio::runtime::Runtime;
use tokio::task::spawn_blocking;

use crate::flaw::{FLAWS, Flaw};
use crate::store::{FlawedStore, Generations};

const RUNS: usize = 20;
const CONCURRENT_RUNS: usize = 4;

fn main() -> ExitCode {
    let mut tests = vec![
        Trial::test("each_case_has_a_flaw", || each_case_has_a_flaw().map_err(Into::into)),
        on_server("missing_hooks_are_reported", missing_hooks_are_reported),
        on_server("the_correct_store_passes", the_correct_store_passes),
    ];
    for run in 1..=RUNS {
        tests.push(on_server(
            &Extra::SLOW.tag(&format!("the_correct_store_passes, run {run}")),
            the_correct_store_passes,
        ));
    }
    for (flaw, case, rule) in FLAWS {
        let name = format!("{flaw:?}::fails::{case}");
        tests.push(on_server(&name, move || fails(flaw, case, rule, 1)));
        tests.push(on_server(&Extra::SLOW.tag(&format!("{name}, {RUNS} runs")), move || fails(flaw, case, rule, RUNS)));
    }
    libtest_mimic::run(&Arguments::from_args(), tests).exit_code()
}

fn on_server(name: &str, test: impl FnOnce() + Send + 'static) -> Trial {
    trial(Some(POSTGRES), name, async || spawn_blocking(test).await.unwrap())
}

fn start_server(flaw: Flaw) -> Arc<Server> {
    let server = Runtime::new().unwrap().block_on(Server::start(postgres)).unwrap();
    let mut schema = include_str!("../../schema.sql").to_owned();
    if flaw == Flaw::UnloggedTable {
        schema = schema.replace("TABLE", "UNLOGGED TABLE");
    }
    // The loser of a race then gets an error instead of a conflict, which is allowed.
    if flaw == Flaw::None {
        schema += "ALTER DATABASE postgres SET default_transaction_isolation = 'repeatable read'";
    }
    assert!(psql(server.address()).args(["-q", "-c", &schema]).status().unwrap().success());
    Arc::new(server)
}

fn suite(flaw: Flaw) -> Suite {
    let start = move || {
        let server = start_server(flaw);
        let address = server.address();
        let generations = Generations::default();
        let open =
            move |address: SocketAddr, database: &str| FlawedStore::new(address, database, flaw, generations.clone());
        let [direct, linked, rejected] = [(); 3].map(|()| open.clone());
        let service = StoreService::new(move || direct(address, "postgres"))
            .with_rejected_client(move || rejected(address, "missing"))
            .with_link(move || {
                let (relay, set_network) = link(address);
                (linked(relay, "postgres"), set_network)
            });
        Ok::<_, String>(Service::from(service).with_restart(move || {
            let server = Arc::clone(&server);
            async move { server.restart(Data::Kept).await.unwrap() }
        }))
    };
    Suite::for_store(format!("{flaw:?}"), start)
}

fn store_cases(suite: &Suite) -> impl Iterator<Item = &'static Case> + use<> {
    suite.cases().filter(|case| case.name().starts_with("store::"))
}

/// Runs the cases a few at a time.
fn outcomes(suite: &Suite, cases: &[&'static Case]) -> Vec<(String, Outcome)> {
    let run = |first: usize| {
        let own = cases.iter().skip(first).step_by(CONCURRENT_RUNS);
        Vec::from_iter(own.map(|case| (case.name(), suite.outcome(case))))
    };
    std::thread::scope(|scope| {
        let threads = Vec::from_iter((0..CONCURRENT_RUNS).map(|first| scope.spawn(move || run(first))));
        threads.into_iter().flat_map(|thread| thread.join().unwrap()).collect()
    })
}

fn fails(flaw: Flaw, case: &str, rule: &str, runs: usize) {
    let suite = suite(flaw);
    let case = store_cases(&suite).find(|it| it.name() == format!("store::{case}")).unwrap();
    for (_, outcome) in outcomes(&suite, &vec![case; runs]) {
        let Outcome::Failed(failure) = outcome else { panic!("not caught: {outcome:?}") };
        assert!(failure.evidence == Evidence::Answer && failure.message.contains(rule), "{failure}");
    }
}

fn the_correct_store_passes() {
    let suite = suite(Flaw::None);
    for (case, outcome) in outcomes(&suite, &Vec::from_iter(store_cases(&suite))) {
        match outcome {
            Outcome::Passed => {}
            Outcome::Skipped(reason) if reason == "needs TokenSource::Revision" => {}
            Outcome::Failed(failure) => panic!("{case}: {failure}"),
            other => panic!("{case}: {other:?}"),
        }
    }
}

fn each_case_has_a_flaw() -> Result<(), String> {
    let named = BTreeSet::from_iter(FLAWS.map(|(_, case, _)| format!("store::{case}")));
    let cases = BTreeSet::from_iter(store_cases(&suite(Flaw::None)).map(Case::name));
    if named == cases { Ok(()) } else { Err(format!("{:?}", named.symmetric_difference(&cases))) }
}

fn missing_hooks_are_reported() {
    let start = || {
        let server = start_server(Flaw::None);
        let open = move || FlawedStore::new(server.address(), "postgres", Flaw::ClientClock, Generations::default());
        Ok::<_, String>(StoreService::new(open))
    };
    let suite = Suite::for_store("without hooks", start);
    for (name, hook) in [
        ("store::the_time_of_a_read_is_the_servers", "StoreService::with_link"),
        ("store::a_rejected_call_is_an_error", "StoreService::with_rejected_client"),
        ("store::a_write_survives_a_restart", "Service::with_restart"),
    ] {
        let outcome = suite.outcome(suite.cases().find(|case| case.name() == name).unwrap());
        let expected = format!("not checked: needs the hook {hook}");
        assert!(matches!(&outcome, Outcome::Skipped(reason) if *reason == expected), "{outcome:?}");
    }
}
