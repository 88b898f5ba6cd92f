//! The cases: one file for each rule of the contract, and one for each aspect of the client.
//!
//! A comment such as "Field case A7" cites the table of field cases in `tests/field-cases.md`.
mod client;
mod contract;
mod periodic;
mod primitives;
mod processes;
mod shared;
pub(crate) mod store;
mod stress;
mod tickets;

use crate::Case;

/// Returns the cases for a backend, starting with those for the contract's rules, in rule order.
pub fn all() -> impl Iterator<Item = &'static Case> {
    let groups = [
        contract::exclusion::CASES,
        contract::min_lifetime::CASES,
        contract::max_lifetime::CASES,
        contract::idempotence::CASES,
        contract::resurrection::CASES,
        contract::ownership::CASES,
        contract::no_residue::CASES,
        contract::tokens::CASES,
        contract::scheduling_policy::CASES,
        contract::errors::CASES,
        contract::watching::CASES,
        contract::inspection::CASES,
        client::waiting::CASES,
        client::holding::CASES,
        client::loss::CASES,
        client::cleanup::CASES,
        client::limits::CASES,
        client::outage::CASES,
        client::in_doubt::CASES,
        // A restart waits for all running cases to end. The next two groups both restart the service, so they are
        // adjacent, which keeps that waiting short.
        periodic::watermarks::CASES,
        client::restart::CASES,
        client::contention::CASES,
        primitives::semaphores::CASES,
        primitives::lock_sets::CASES,
        primitives::elections::CASES,
        primitives::processes::CASES,
        shared::holding::CASES,
        shared::waiting::CASES,
        shared::operations::CASES,
        shared::client::CASES,
        periodic::once_per_period::CASES,
        periodic::processes::CASES,
        tickets::CASES,
        processes::CASES,
        stress::CASES,
    ];
    groups.into_iter().flatten()
}

#[cfg(test)]
mod tests {
    use std::collections::HashSet;

    use lock_core::{Capabilities, MemoryBackend, Scope};

    use super::*;
    use crate::Service;
    use crate::suite::need::Environment;

    #[test]
    fn no_two_cases_have_the_same_name() {
        let mut names = HashSet::new();
        assert!(all().chain(store::all()).all(|case| names.insert(case.name())));
    }

    #[test]
    fn every_number_of_the_contract_has_three_cases_that_any_backend_runs() {
        let capabilities = Capabilities::new(Scope::Process, "nothing");
        let service = Service::new(MemoryBackend::new);
        let minimal = Environment {
            capabilities: &capabilities,
            service: &service,
            has_processes: false,
            has_paused_time: true,
            is_in_use: true,
            skip_reasons: &[],
        };
        for number in 1..=10 {
            let group = format!("{number}_");
            let cases = all().filter(|case| case.name().starts_with(&group) && case.skip_reason(&minimal).is_none());
            assert!(cases.count() >= 3, "{number}");
        }
    }
}
