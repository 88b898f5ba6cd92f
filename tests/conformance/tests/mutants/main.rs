//! Mutation tests of the conformance suite.
//!
//! Each mutant is an in-memory backend with one flaw. The case that it names must catch it by an incorrect result, not
//! by a timeout. Unusual but conforming backends must pass every case.
//!
//! The run ends with a table of the mutants and the failure that caught each. It fails if a new case catches no mutant.
mod flaws;
mod mutant;
#[path = "../remote/mod.rs"]
mod remote;
mod table;

use std::collections::BTreeSet;
use std::convert::identity;
use std::process::ExitCode;
use std::sync::{Arc, Mutex, PoisonError};

use libtest_mimic::{Arguments, Failed, Trial};
use lock_conformance::{Evidence, Need, Outcome, Suite, cases};

use crate::mutant::{Mutant, Start, outcomes, with_flaw};
use crate::table::{Catch, Table};

fn main() -> ExitCode {
    let arguments = Arguments::from_args();
    let table = Arc::new(Mutex::new(Table::default()));
    let caught = flaws::all().enumerate().map(|(number, mutant)| {
        let table = Arc::clone(&table);
        let name = format!("{}::is_caught_by::{}", mutant.flaw, mutant.case);
        Trial::test(name, move || {
            let unproved = table.lock().unwrap_or_else(PoisonError::into_inner).unproved();
            let catch = is_caught(mutant, &unproved)?;
            table.lock().unwrap_or_else(PoisonError::into_inner).add(number, mutant, catch);
            Ok(())
        })
    });
    let passing = flaws::CONFORMING.iter().map(|(name, start)| {
        Trial::test(format!("{name}::passes_every_case"), move || passes_every_case(name, *start))
    });
    let in_use = Trial::test("IsInUse::has_no_lock_of_others_touched", no_lock_of_others_is_touched);
    let overloaded = Trial::test("IsOverloaded::passes_the_cases_of_notified_readers", || {
        passes_cases("IsOverloaded", with_flaw::<flaws::IsOverloaded>, |case| case.contains("readers_are_notified"))
    });
    let pinned = Trial::test("BrokenWatches::pass_suite_version_7", || {
        let is_in_7 = |name: &str| cases().any(|case| case.name() == name && case.since() <= 7);
        passes_cases("EndsAfterASecond", with_flaw::<flaws::EndsAfterASecond>, is_in_7)?;
        passes_cases("NeverWaits", with_flaw::<flaws::NeverWaits>, is_in_7)
    });
    let tolerated = flaws::tolerated().map(|mutant| {
        Trial::test(format!("{}::fails_from_suite_version_9_on", mutant.flaw), move || {
            fails_from_version_9_on(mutant, identity)
        })
    });
    let strict = Trial::test("FailsAfterACancellation::fails_only_in_strict_mode", || {
        let mutant = &flaws::FAILS_AFTER_A_CANCELLATION;
        assert!(matches!(mutant.outcome_in(identity), Outcome::Passed));
        fails_from_version_9_on(mutant, Suite::with_strict_mode)
    });
    let trials = caught.chain(passing).chain(tolerated).chain([in_use, overloaded, pinned, strict]);
    let conclusion = libtest_mimic::run(&arguments, trials.collect());
    let table = table.lock().unwrap_or_else(PoisonError::into_inner);
    if !arguments.list {
        println!("{table}");
    }
    let is_whole_run = !arguments.list && conclusion.num_filtered_out == 0;
    if let Err(message) = table.check_unproved()
        && is_whole_run
        && !conclusion.has_failed()
    {
        eprintln!("{message}");
        return ExitCode::FAILURE;
    }
    conclusion.exit_code()
}

/// The mutant's own case must find a wrong result, also if connecting is slow. The `unproved` cases run too, and may
/// find one.
fn is_caught(mutant: &Mutant, unproved: &BTreeSet<String>) -> Result<Catch, Failed> {
    let outcomes = mutant.outcomes(unproved);
    let (_, named) = outcomes
        .iter()
        .find(|(case, _)| case == mutant.case)
        .ok_or_else(|| format!("no such case: {:?}", mutant.case))?;
    let evidence = match named {
        Outcome::Failed(failure) if failure.evidence == Evidence::Answer => failure.message.clone(),
        Outcome::Failed(failure) => return Err(format!("caught by {:?}: {failure}", failure.evidence).into()),
        other => return Err(format!("not caught by its case: {other:?}").into()),
    };
    let proves =
        |outcome: &Outcome| matches!(outcome, Outcome::Failed(failure) if failure.evidence == Evidence::Answer);
    let with_slow_connect = mutant.outcome_with_slow_connect();
    if !proves(&with_slow_connect) {
        return Err(format!("not caught if connecting is slow: {with_slow_connect:?}").into());
    }
    let failed = outcomes.into_iter().filter(|(_, outcome)| proves(outcome)).map(|(case, _)| case).collect();
    Ok(Catch { evidence, failed })
}

fn fails_from_version_9_on(mutant: &Mutant, configure: fn(Suite) -> Suite) -> Result<(), Failed> {
    match [8, 9].map(|version| mutant.outcome_in(|suite| configure(suite.with_version(version)))) {
        [Outcome::Passed, Outcome::Failed(_)] => Ok(()),
        outcomes => Err(format!("the outcomes in versions 8 and 9 are {outcomes:?}").into()),
    }
}

/// The backend may skip only cases that paused time, a single process or its own capabilities rule out.
fn passes_every_case(name: &str, start: Start) -> Result<(), Failed> {
    let excluded = [Need::RealTime, Need::Processes, Need::PushedWakeup, Need::PushedLoss];
    for (case, (_, outcome)) in cases().zip(outcomes(name, start, |_| true)) {
        match outcome {
            Outcome::Passed => {}
            Outcome::Skipped(_) if case.needs().iter().any(|need| excluded.contains(need)) => {}
            Outcome::Failed(failure) => return Err(format!("{}: {failure}", case.name()).into()),
            other => return Err(format!("{}: {other:?}", case.name()).into()),
        }
    }
    Ok(())
}

/// Checks that no case that runs with [`Suite::with_service_in_use`](lock_conformance::Suite::with_service_in_use)
/// touches an application's lock.
fn no_lock_of_others_is_touched() -> Result<(), Failed> {
    let runs = |name: &str| cases().any(|case| case.name() == name && !case.needs().contains(&Need::OwnService));
    for (case, outcome) in outcomes("IsInUse", with_flaw::<flaws::IsInUse>, runs) {
        if let Outcome::Failed(failure) = outcome {
            return Err(format!("{case}: {failure}").into());
        }
    }
    Ok(())
}

fn passes_cases(name: &str, start: Start, is_selected: impl Fn(&str) -> bool) -> Result<(), Failed> {
    let outcomes = outcomes(name, start, is_selected);
    assert!(!outcomes.is_empty(), "no case is selected");
    match outcomes.into_iter().find(|(_, outcome)| !matches!(outcome, Outcome::Passed | Outcome::Skipped(_))) {
        Some((case, outcome)) => Err(format!("{case}: {outcome:?}").into()),
        None => Ok(()),
    }
}
