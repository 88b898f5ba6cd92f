//! The cells of the summary: what each group of faults did to a deployment, in scenarios and in explorations.
use crate::explore::Kind;
use crate::hazard::Hazard;
use crate::outcome::Outcome;
use crate::report::Report;

/// A column of the summary.
#[derive(Clone, Copy, Debug)]
pub(crate) struct FaultGroup {
    pub(crate) name: &'static str,
    pub(crate) meaning: &'static str,
    pub(crate) scenarios: &'static [&'static str],
    pub(crate) hazards: &'static [Hazard],
}

pub(crate) const FAULT_GROUPS: [FaultGroup; 8] =
    [PAUSED_HOLDER, HOLDER_OUTAGE, RESTART, FAILOVER, PAUSED_LEADER, CLOCK_JUMP, CLOCK_SKEW, RESTORE];

const PAUSED_HOLDER: FaultGroup = FaultGroup {
    name: "paused holder",
    meaning: "a holder is paused for longer than its lease, or its write is delayed",
    scenarios: &["S1", "S2", "S3", "S19"],
    hazards: &[],
};

const HOLDER_OUTAGE: FaultGroup = FaultGroup {
    name: "holder outage",
    meaning: "a holder crashes or is partitioned, or its messages are lost or delayed",
    scenarios: &["S0", "S4", "S5", "S6", "S8"],
    hazards: &[Hazard::UnreachableServer],
};

pub(crate) const RESTART: FaultGroup = FaultGroup {
    name: "restart",
    meaning: "one server, a majority or all of them crash and restart",
    scenarios: &["S9", "S14", "S16", "S25"],
    hazards: &[Hazard::Restart, Hazard::MajorityRestart],
};

pub(crate) const FAILOVER: FaultGroup = FaultGroup {
    name: "failover",
    meaning: "another server takes over, after a crash or while the leader keeps running",
    scenarios: &["S10", "S11"],
    hazards: &[Hazard::Failover, Hazard::SplitBrain, Hazard::FailoverInMigration],
};

pub(crate) const PAUSED_LEADER: FaultGroup = FaultGroup {
    name: "paused leader",
    meaning: "a leader resumes from a pause during which it was replaced",
    scenarios: &["S13"],
    hazards: &[Hazard::PausedLeader],
};

pub(crate) const CLOCK_JUMP: FaultGroup = FaultGroup {
    name: "clock jump",
    meaning: "the wall clock jumps forward while a lock is held",
    scenarios: &["S12"],
    hazards: &[Hazard::ClockForward],
};

pub(crate) const CLOCK_SKEW: FaultGroup = FaultGroup {
    name: "clock skew",
    meaning: "clocks differ across a failover or a restart, or between clients",
    scenarios: &["S20", "S21", "S22", "S23"],
    hazards: &[Hazard::ClockSkew, Hazard::ClientClockSkew],
};

pub(crate) const RESTORE: FaultGroup = FaultGroup {
    name: "data loss",
    meaning: "all servers are restored from an older backup",
    scenarios: &["S24"],
    hazards: &[],
};

/// The faults as `lockctl backends` groups them: a clock jump includes clock skew.
pub(crate) const OVERVIEW_FAULTS: [FaultGroup; 5] = [RESTART, FAILOVER, PAUSED_LEADER, CLOCK_JUMP_OR_SKEW, RESTORE];

const CLOCK_JUMP_OR_SKEW: FaultGroup = FaultGroup {
    scenarios: &["S12", "S20", "S21", "S22", "S23"],
    hazards: &[Hazard::ClockForward, Hazard::ClockSkew, Hazard::ClientClockSkew],
    ..CLOCK_JUMP
};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Grade {
    Survived,
    FenceHeld,
    FencingFailed,
    Untested,
    CannotOccur,
}

impl Grade {
    pub(crate) const ALL: [Self; 5] =
        [Self::Survived, Self::FenceHeld, Self::FencingFailed, Self::Untested, Self::CannotOccur];

    pub(crate) fn symbol(self) -> &'static str {
        match self {
            Self::Survived => "✓",
            Self::FenceHeld => "2",
            Self::FencingFailed => "✗",
            Self::Untested => "?",
            Self::CannotOccur => "–",
        }
    }

    pub(crate) fn meaning(self) -> &'static str {
        match self {
            Self::Survived => "survived",
            Self::FenceHeld => "two holders, but a fence held",
            Self::FencingFailed => "fencing failed",
            Self::Untested => "not tested",
            Self::CannotOccur => "cannot occur",
        }
    }
}

/// A grade, and what justifies it.
#[derive(Debug)]
pub(crate) struct Assessment {
    pub(crate) grade: Grade,
    /// The name of a timeline that shows the result.
    pub(crate) timeline: Option<String>,
    /// Why a fault was not tested, or cannot occur.
    pub(crate) reason: Option<String>,
}

impl Report {
    /// Returns the worst result of `faults`. `Survived` requires that every fault that can occur was injected.
    pub(crate) fn assess(&self, deployment: &str, faults: FaultGroup) -> Assessment {
        let with_timeline = |grade, timeline| Assessment { grade, timeline: Some(timeline), reason: None };
        let with_reason = |grade, reason| Assessment { grade, timeline: None, reason };
        if let Some(timeline) = self.fencing_failure(deployment, faults) {
            return with_timeline(Grade::FencingFailed, timeline);
        }
        if let Some(timeline) = self.two_holders(deployment, faults) {
            return with_timeline(Grade::FenceHeld, timeline);
        }
        // A stale write or a lost update also counts as two holders: a paused client still acted as the holder after
        // its lease had expired.
        if let Some(timeline) = self.violation(deployment, faults, &[Outcome::StaleWrite, Outcome::LostUpdate], &[]) {
            return with_timeline(Grade::FenceHeld, timeline);
        }
        if let Some(reason) = faults.scenarios.iter().find_map(|scenario| self.why_untested(scenario, deployment)) {
            return with_reason(Grade::Untested, Some(reason));
        }
        let cells = Vec::from_iter(faults.scenarios.iter().filter_map(|scenario| self.cell(scenario, deployment)));
        match cells.iter().find(|cell| cell.completed > 0) {
            Some(cell) => with_timeline(Grade::Survived, cell.name()),
            None => with_reason(Grade::CannotOccur, cells.first().and_then(|cell| cell.not_applicable.clone())),
        }
    }

    /// Returns the name of a timeline in which `faults` caused two clients to hold a valid lease concurrently.
    pub(crate) fn two_holders(&self, deployment: &str, faults: FaultGroup) -> Option<String> {
        self.violation(deployment, faults, &[Outcome::TwoHolders], &[Kind::TwoHolders])
    }

    /// Returns the name of a timeline in which `faults` caused a bad token, or a violation at a fenced resource.
    pub(crate) fn fencing_failure(&self, deployment: &str, faults: FaultGroup) -> Option<String> {
        self.violation(
            deployment,
            faults,
            &[Outcome::FencingFailed, Outcome::BadToken],
            &[Kind::StaleWrite, Kind::BadToken],
        )
    }

    /// Returns whether a trial or an exploration found a violation that no declared assumption explains.
    pub(crate) fn has_bugs(&self, deployment: &str) -> bool {
        let mut cells = self.cells.iter().chain(&self.cells_at_defaults);
        cells.any(|cell| cell.backend == deployment && !cell.bugs.is_empty())
            || self.explorations.iter().any(|exploration| exploration.backend == deployment && exploration.has_bugs())
    }

    /// Returns the name of a timeline in which `faults` caused one of the `outcomes` in a scenario, or one of the
    /// `kinds` of violation in an exploration.
    fn violation(&self, deployment: &str, faults: FaultGroup, outcomes: &[Outcome], kinds: &[Kind]) -> Option<String> {
        for cell in self.cells.iter().chain(&self.cells_at_defaults) {
            let is_relevant = cell.backend == deployment && faults.scenarios.contains(&cell.scenario.as_str());
            if is_relevant && outcomes.iter().any(|outcome| cell.shows(*outcome)) {
                return Some(cell.name());
            }
        }
        for exploration in self.explorations.iter().filter(|exploration| exploration.backend == deployment) {
            for found in &exploration.discoveries {
                if kinds.contains(&found.kind) && found.cause.is_some_and(|cause| faults.hazards.contains(&cause)) {
                    return Some(exploration.timeline_name(found));
                }
            }
        }
        None
    }

    fn why_untested(&self, scenario: &str, deployment: &str) -> Option<String> {
        match self.cell(scenario, deployment) {
            None => Some("this run left out a scenario".to_owned()),
            Some(cell) if cell.is_untested() => cell.not_applicable.clone(),
            Some(cell) if !cell.errors.is_empty() => Some("a trial did not complete".to_owned()),
            Some(_) => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::SCENARIOS;
    use crate::report::Cell;

    #[test]
    fn each_scenario_counts_in_one_column() {
        for scenario in SCENARIOS {
            let columns = FAULT_GROUPS.iter().filter(|faults| faults.scenarios.contains(&scenario.id));
            assert_eq!(columns.count(), 1, "{}", scenario.id);
        }
    }

    #[test]
    fn a_fault_that_was_not_injected_is_not_shown_as_survived() {
        let mut report = Report::published();
        assert_eq!(report.assess("s3", FAILOVER).grade, Grade::Untested);
        assert_eq!(report.assess("redis", FAILOVER).grade, Grade::CannotOccur);
        assert_eq!(report.assess("zookeeper", CLOCK_JUMP).grade, Grade::Survived);

        report.cells.retain(|cell| cell.name() != "S12-zookeeper");
        assert_eq!(report.assess("zookeeper", CLOCK_JUMP).grade, Grade::Untested);
        let mut incomplete = Cell::new("S12", "zookeeper");
        incomplete.completed = 1;
        incomplete.errors.push("timed out".to_owned());
        report.cells.push(incomplete);
        assert_eq!(report.assess("zookeeper", CLOCK_JUMP).grade, Grade::Untested);
    }

    #[test]
    fn a_scenario_that_an_added_deployment_skips_is_untested() {
        let mut skipped = Report::published().cell("S13", "redis").unwrap().clone();
        skipped.backend = "own".to_owned();
        let report = Report { cells: vec![skipped], ..Report::default() };
        assert_eq!(report.assess("own", PAUSED_LEADER).grade, Grade::Untested);
    }

    #[test]
    fn every_scenario_ran_on_etcd() {
        for cell in Report::published().cells.iter().filter(|cell| cell.backend.starts_with("etcd")) {
            let trials = if CLOCK_JUMP_OR_SKEW.scenarios.contains(&cell.scenario.as_str()) { 5 } else { 2 };
            assert!(cell.completed >= trials && cell.errors.is_empty(), "{}", cell.name());
        }
    }

    #[test]
    fn scenarios_show_each_weakness_without_the_luck_of_a_random_run() {
        let report = Report { explorations: Vec::new(), ..Report::published() };
        for deployment in ["sentinel", "postgres", "mysql", "kubernetes", "s3"] {
            assert_eq!(report.assess(deployment, CLOCK_JUMP).grade, Grade::FenceHeld, "{deployment}");
        }
        for deployment in ["sentinel-wait-2", "redlock", "rslock"] {
            assert_eq!(report.assess(deployment, RESTART).grade, Grade::FenceHeld, "{deployment}");
        }
        for deployment in ["redis", "sentinel", "sentinel-delay", "cluster", "postgres", "mysql"] {
            assert_eq!(report.assess(deployment, CLOCK_SKEW).grade, Grade::FencingFailed, "{deployment}");
        }
    }

    #[test]
    fn a_violation_in_an_exploration_or_at_the_default_timing_counts() {
        let report = Report { cells: Vec::new(), ..Report::published() };
        assert_eq!(report.assess("redis", CLOCK_JUMP).grade, Grade::FenceHeld);
        let report = Report { cells_at_defaults: Report::published().cells, ..Report::default() };
        assert_eq!(report.assess("redis", CLOCK_JUMP).grade, Grade::FenceHeld);
    }
}
