use std::collections::HashMap;
use std::time::Duration;

use lock_conformance::{History, Limits, Oracle};

use crate::checks::{availability, fencing, loss_notification};
use crate::rule::{Finding, Rule};
use crate::trial_log::{Line, history};

/// The result of checking a trial's event log against every [`Rule`]. It does not depend on the scenario.
#[derive(Clone, Debug, Default)]
pub struct Verdict {
    /// The rule violations.
    pub findings: Vec<Finding>,
    /// The longest time that the lock had no holder while a client was waiting. Only clients that eventually acquired
    /// the lock count.
    pub outage: Duration,
    /// The shortest time in milliseconds from a holder being notified of a lost lease to the next grant. Negative if
    /// the notification came after the grant.
    pub notice_ms: Option<i64>,
}

impl Verdict {
    /// Checks a trial's event log against every rule.
    pub fn of(lines: &[Line]) -> Self {
        let longest_life = lines.iter().find_map(|line| match line {
            Line::Trial(setting) => Some(Duration::from_millis(setting.longest_life_ms)),
            _ => None,
        });
        let history = history(lines);
        // What the service shows is not always a grant: Redlock's servers may keep what their client then refuses.
        let told = History::new(
            history
                .events()
                .iter()
                .cloned()
                .map(lock_conformance::Line::from)
                .chain(history.processes().iter().copied().map(lock_conformance::Line::from)),
        );
        let mut findings: Vec<Finding> = told
            .violations()
            .into_iter()
            .chain(history.ghosts(&Limits::new(longest_life.unwrap_or(Duration::MAX), LAST_CALL)))
            .map(|violation| Finding {
                rule: match violation.oracle {
                    Oracle::TokenTwice | Oracle::TokenChanged | Oracle::TokenOrder => Rule::RisingTokens,
                    Oracle::GhostLock => Rule::NoGhost,
                    _ => Rule::OneHolder,
                },
                duration: violation.duration,
                evidence: violation.evidence.into_iter().map(Line::Lock).collect(),
            })
            .collect();
        let holds = history.holds_by_lock();
        findings.extend(fencing::findings(lines, &holds));
        let (late, notice_ms) = loss_notification::of(&history, &holds);
        findings.extend(late);
        Self { findings, outage: availability::outage(&history, &holds), notice_ms }
    }

    /// Returns whether `rule` was violated.
    pub fn breaks(&self, rule: Rule) -> bool {
        self.findings.iter().any(|finding| finding.rule == rule)
    }

    /// Returns the violated rules, each with the duration of its longest violation.
    pub fn broken(&self) -> HashMap<Rule, Duration> {
        let mut broken = HashMap::new();
        for finding in &self.findings {
            let longest = broken.entry(finding.rule).or_default();
            *longest = finding.duration.max(*longest);
        }
        broken
    }
}

/// On a busy machine, a client's last request to the service may come this much later than it says.
const LAST_CALL: Duration = Duration::from_secs(1);

#[cfg(test)]
pub(crate) mod tests {
    use lock_conformance::{Became, Event, ProcessEvent, What};
    use lock_core::{BootTime, FencingToken, LockName};

    use super::*;
    use crate::trial_log::{Deed, Effect, Fence, read, write};

    fn at(millis: u64) -> BootTime {
        BootTime::from_boot(Duration::from_millis(millis))
    }

    fn name() -> LockName {
        "a".parse().unwrap()
    }

    /// The only acquisition of a process: when it asks, when it is granted the lock, and until when.
    fn holds(process: u64, [asks, granted, until]: [u64; 3]) -> Vec<Line> {
        let token = FencingToken::new(process).unwrap();
        let told = [(asks, What::Asks), (granted, What::Granted { token, until: at(until) })];
        told.map(|(millis, what)| Event::new(at(millis), process << 32, name(), what).into()).into()
    }

    pub(crate) fn loses(process: u64, millis: u64) -> Vec<Line> {
        vec![Event::new(at(millis), process << 32, name(), What::Lost).into()]
    }

    fn becomes(process: u32, millis: u64, became: Became) -> Vec<Line> {
        vec![ProcessEvent::new(at(millis), process, became).into()]
    }

    fn does(process: u64, millis: u64, fence: Fence, deed: Deed) -> Vec<Line> {
        vec![Line::Effect(Effect { at: at(millis), name: name(), fence, op: process << 32, deed })]
    }

    fn broken(lines: &[Vec<Line>]) -> Vec<Rule> {
        Verdict::of(&lines.concat()).findings.iter().map(|finding| finding.rule).collect()
    }

    /// The first one's lease ends at 100, and the second one has the lock from 200 on.
    pub(crate) fn one_after_the_other() -> Vec<Line> {
        [holds(1, [0, 10, 100]), holds(2, [150, 200, 900])].concat()
    }

    #[test]
    fn a_write_is_stale_once_the_next_holder_has_shown_itself() {
        for (fence, stale) in [(Fence::None, false), (Fence::Writes, false), (Fence::ReadsAndWrites, true)] {
            let after_a_read =
                [one_after_the_other(), does(2, 300, fence, Deed::Read(0)), does(1, 310, fence, Deed::Written(1))];
            let expected: &[Rule] = if stale { &[Rule::NoStaleWrite(fence)] } else { &[] };
            assert_eq!(broken(&after_a_read), expected);
            let after_a_refusal =
                [one_after_the_other(), does(2, 150, fence, Deed::WriteRefused), does(1, 310, fence, Deed::Written(1))];
            assert_eq!(broken(&after_a_refusal), [Rule::NoStaleWrite(fence)]);
        }
    }

    #[test]
    fn an_update_is_lost_when_the_next_one_had_not_seen_it() {
        let (fence, first) = (Fence::Writes, |read_again| {
            let again = if read_again { does(2, 320, Fence::Writes, Deed::Read(1)) } else { Vec::new() };
            [does(2, 300, Fence::Writes, Deed::Read(0)), does(1, 310, Fence::Writes, Deed::Written(1)), again].concat()
        });
        let second = || does(2, 330, fence, Deed::Written(1));
        assert_eq!(broken(&[one_after_the_other(), first(false), second()]), [Rule::NoLostUpdate(fence)]);
        assert_eq!(broken(&[one_after_the_other(), first(true), second()]), []);
    }

    #[test]
    fn only_the_holder_must_not_be_refused() {
        let fence = Fence::Writes;
        let refused = |process, millis| {
            let before = does(1, 5, fence, Deed::Read(0));
            broken(&[one_after_the_other(), before, does(process, millis, fence, Deed::WriteRefused)])
        };
        assert_eq!(refused(1, 50), [Rule::HolderServed(fence)]);
        assert_eq!(refused(1, 150), []);
        assert_eq!(refused(1, 300), []);
        assert_eq!(refused(2, 300), [Rule::HolderServed(fence)]);
        assert_eq!(refused(2, 900), []);
    }

    #[test]
    fn a_wait_while_nobody_has_the_lock_is_an_outage() {
        let outage = |more: Vec<Line>| Verdict::of(&[one_after_the_other(), more].concat()).outage.as_millis();
        assert_eq!(outage(Vec::new()), 50);
        // A process that had asked before waited through the whole gap, except while it was stopped.
        let third = holds(3, [20, 950, 999]);
        assert_eq!(outage(third.clone()), 100);
        let stopped = [becomes(3, 90, Became::Stopped), becomes(3, 180, Became::Running)].concat();
        assert_eq!(outage([third, stopped].concat()), 50);
        // A dead holder has nothing.
        assert_eq!(outage([holds(3, [20, 950, 999]), becomes(1, 30, Became::Dead)].concat()), 170);
    }

    #[test]
    fn a_loss_told_after_the_next_grant_is_told_too_late() {
        let verdict = |told, more: Vec<Line>| Verdict::of(&[one_after_the_other(), loses(1, told), more].concat());
        assert_eq!(verdict(110, Vec::new()).notice_ms, Some(90));
        let late = verdict(600, Vec::new());
        assert_eq!((late.notice_ms, late.breaks(Rule::Notice)), (Some(-400), true));
        // Nobody can tell it anything, and its lease has ended at 100.
        let stopped = verdict(600, becomes(1, 50, Became::Stopped));
        assert_eq!((stopped.notice_ms, stopped.breaks(Rule::Notice)), (Some(100), false));
    }

    #[test]
    fn a_file_has_all_that_a_verdict_takes() {
        let lines = [one_after_the_other(), loses(1, 600), does(2, 610, Fence::None, Deed::Read(7))].concat();
        let mut file = Vec::new();
        write(&lines, &mut file).unwrap();
        assert_eq!(read(file.as_slice()).unwrap(), lines);
    }
}
