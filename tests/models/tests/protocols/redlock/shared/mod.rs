//! Every order of events with readers, beside a current or a 064b90e writer.
//!
//! Any request may be lost, or arrive after its client has left. One run cannot allow all events, so each scenario
//! allows some of them.
mod protocol;
mod server;
mod state;

use stateright::{Checker, HasDiscoveries, Model};

use self::protocol::{Event, Role, Scenario};
use self::server::Flaw;
use Event::{Extend, FirstLeaves, ForceRelease, Leave, Restart, Restore, Wait};
use Role::{OldWriter, Reader, ShortReader, Writer};

const fn scenario(roles: &'static [Role], ticks: u8, events: &'static [Event]) -> Scenario {
    Scenario { roles, ticks, events, flaw: None }
}

const RESTARTS: Scenario = scenario(&[Reader, OldWriter], 0, &[Restart, Restore]);
const TOKENS: Scenario = scenario(&[Reader, OldWriter], 0, &[Leave]);
const TTLS: Scenario = scenario(&[Reader, ShortReader], 1, &[Extend]);
const RELEASES: Scenario = scenario(&[Reader, Reader], 0, &[Leave]);
const RESTORES: Scenario = scenario(&[Reader, Reader], 0, &[Leave, Restore]);
const FORCED: Scenario = scenario(&[Reader, Reader], 0, &[Extend, ForceRelease]);
const WAITING: Scenario = scenario(&[Reader, Writer], 0, &[Wait, Extend]);
const GIVING_UP: Scenario = scenario(&[Writer], 0, &[Wait, Leave]);

/// Returns the property that is violated, and the steps that lead there.
fn violation(scenario: Scenario) -> Option<String> {
    let checker = scenario.checker().threads(2).finish_when(HasDiscoveries::AnyFailures).spawn_bfs().join();
    println!("{scenario:?}: {} states", checker.unique_state_count());
    let (_, path) = checker.discoveries().into_iter().next()?;
    Some(format!("{}: {:?}", path.last_state().violation.unwrap(), path.clone().into_actions()))
}

#[test]
fn readers_and_writers_keep_all_properties() {
    let current_writer = Scenario { roles: &[Reader, Writer], ..RESTARTS };
    for scenario in [RESTARTS, current_writer, TOKENS, TTLS, RELEASES, RESTORES, FORCED, WAITING, GIVING_UP] {
        assert_eq!(violation(scenario), None, "{scenario:?}");
    }
}

#[test]
#[ignore = "it takes minutes; `scripts/test --full` runs it"]
fn larger_scenarios_keep_all_properties() {
    for scenario in [
        scenario(&[Reader, Reader, OldWriter], 0, &[Restart, Restore, FirstLeaves]),
        scenario(&[Reader, OldWriter], 2, &[Restart, FirstLeaves]),
        scenario(&[Reader, OldWriter], 0, &[Restart, Restore, Leave, ForceRelease]),
        scenario(&[Reader, OldWriter], 2, &[Restart, Extend, Restore]),
        scenario(&[Reader, Writer], 2, &[Restart, Extend, Restore]),
        scenario(&[Reader, Writer], 0, &[Wait, Extend, Leave]),
        scenario(&[Reader, Reader, Writer], 0, &[Wait]),
    ] {
        assert_eq!(violation(scenario), None, "{scenario:?}");
    }
}

#[test]
fn every_mutant_breaks_a_property() {
    for (flaw, scenario, expected) in [
        (Flaw::RestartedVotesCount, RESTARTS, "a writer has a concurrent holder"),
        (Flaw::NoPlaceholder, TOKENS, "a server drops a grant"),
        (Flaw::FirstReaderOutFreesTheLock, RELEASES, "a server drops a grant"),
        (Flaw::ReleaseIgnoresTheLockKey, TOKENS, "a server drops a grant"),
        (Flaw::ReadersMustExceedTheFence, RELEASES, "a reader blocks another"),
        (Flaw::ShortTtlShortensTheGroup, TTLS, "a server drops a grant"),
        (Flaw::ExtensionRenewsOtherReaders, TTLS, "a server keeps a grant too long"),
        (Flaw::StaleReadersAreReused, FORCED, "an ended grant returns"),
        (Flaw::ExtensionIgnoresTheLockKey, FORCED, "an ended grant returns"),
        (Flaw::LateAcquireIsAccepted, RELEASES, "an ended grant returns"),
        (Flaw::LateRestoreIsAccepted, RESTORES, "an ended grant returns"),
        (Flaw::FloorBlocksRestore, RESTORES, "a server rejects a holder's restore"),
        (Flaw::ReaderDoesNotRaiseTheFence, TOKENS, "a token is not above a conflicting one"),
        (Flaw::FloorStartsAtZero, TOKENS, "a token is not above a conflicting one"),
        (Flaw::IntentIsIgnored, WAITING, "a reader overtakes a waiting writer"),
        (Flaw::IntentIsLeftBehind, GIVING_UP, "a writer leaves its intent behind"),
        (Flaw::IntentStopsExtensions, WAITING, "a server rejects a holder's extension"),
        (Flaw::PartialGrantClearsTheIntent, WAITING, "a reader overtakes a waiting writer"),
    ] {
        let found = violation(Scenario { flaw: Some(flaw), ..scenario });
        assert!(found.as_ref().is_some_and(|found| found.starts_with(expected)), "{flaw:?}: {found:?}");
    }
}
