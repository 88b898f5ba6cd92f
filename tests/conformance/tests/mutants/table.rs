//! The table of caught mutants, and the cases that catch none.
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use lock_conformance::{Case, cases};

use crate::flaws;
use crate::mutant::{Mutant, is_stress_case};

/// The cases that no mutant fails, apart from the stress cases. Most need real time or other processes, which mutants
/// don't have.
const UNPROVED: &[&str] = &[
    "client_clean_up::closing_gives_back_what_is_held",
    "client_clean_up::dropping_the_client_gives_back_what_is_held",
    "client_holding::a_lock_is_held_while_the_application_blocks_its_thread",
    "client_limits::an_odd_ttl_is_rounded_and_not_refused",
    "client_limits::names_that_mean_something_elsewhere_are_just_names",
    "processes::a_holder_that_was_stopped_too_long_does_not_revive_a_free_lock",
    "processes::a_holder_that_was_stopped_too_long_knows_it_at_once",
    "processes::a_lock_is_held_against_other_processes",
    "processes::a_process_killed_at_any_moment_of_an_acquire_blocks_nobody",
    "processes::five_processes_with_skewed_clocks_run_twenty_periods_once_each",
    "processes::killed_waiters_do_not_hold_up_the_living",
    "processes::no_period_runs_twice_while_processes_are_killed",
    "processes::the_lock_of_a_killed_process_comes_free_in_time",
    "processes::the_lock_of_a_process_that_ends_without_a_release_comes_free_in_time",
    "processes::transfers_between_accounts_finish_and_keep_the_total",
    "processes::twelve_processes_share_three_permits_while_holders_fail",
    "processes::waiters_of_several_processes_are_served_in_order",
    "tickets::a_grant_outlives_its_killed_process",
];

/// How a mutant was caught.
pub(crate) struct Catch {
    /// The failure message of its own case.
    pub(crate) evidence: String,
    /// Every case that ran and found an incorrect result.
    pub(crate) failed: BTreeSet<String>,
}

/// The mutants of this run that were caught.
#[derive(Default)]
pub(crate) struct Table {
    rows: BTreeMap<usize, (&'static Mutant, Catch)>,
}

impl Table {
    /// Adds a mutant. `number` is its position in the list of all mutants.
    pub(crate) fn add(&mut self, number: usize, mutant: &'static Mutant, catch: Catch) {
        self.rows.insert(number, (mutant, catch));
    }

    /// Returns the cases that no mutant names, and that none has failed so far, apart from the stress cases.
    pub(crate) fn unproved(&self) -> BTreeSet<String> {
        let failed = self.rows.values().flat_map(|(_, catch)| &catch.failed).map(String::as_str);
        let proved = BTreeSet::from_iter(flaws::all().map(|mutant| mutant.case).chain(failed));
        cases().map(Case::name).filter(|case| !proved.contains(case.as_str()) && !is_stress_case(case)).collect()
    }

    /// Fails if the cases that no mutant fails are not the known ones.
    pub(crate) fn check_unproved(&self) -> Result<(), String> {
        let unproved = self.unproved();
        let known = UNPROVED.iter().map(|&case| case.to_owned()).collect();
        let list =
            |cases: &mut dyn Iterator<Item = &String>| cases.map(|case| format!("\n  {case}")).collect::<String>();
        let new = list(&mut unproved.difference(&known));
        let stale = list(&mut known.difference(&unproved));
        if new.is_empty() && stale.is_empty() {
            return Ok(());
        }
        Err(format!(
            "no mutant fails these cases; add a flaw for each:{new}\n\
             these cases now fail or no longer exist; remove them from UNPROVED:{stale}"
        ))
    }
}

impl fmt::Display for Table {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let rows = self.rows.values();
        let flaw_width = rows.clone().map(|(mutant, _)| mutant.flaw.len()).max().unwrap_or_default();
        let case_width = rows.clone().map(|(mutant, _)| mutant.case.len()).max().unwrap_or_default();
        writeln!(f, "{:flaw_width$}  {:case_width$}  evidence", "flaw", "caught by")?;
        for (mutant, catch) in rows {
            writeln!(
                f,
                "{:flaw_width$}  {:case_width$}  {}",
                mutant.flaw,
                mutant.case,
                catch.evidence.replace('\n', " ")
            )?;
        }
        Ok(())
    }
}
