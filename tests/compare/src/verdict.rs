use std::collections::HashMap;
use std::time::Duration;

use lock_conformance::{History, Limits, Oracle, Violation};

use crate::checks::{availability, fencing, loss_notification};
use crate::rule::{Finding, Rule};
use crate::trial_log::{Line, history};

/// On a busy machine, a client's last request may reach the service this much later than its log shows.
const REQUEST_SLACK: Duration = Duration::from_secs(1);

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
            Line::Trial(parameters) => Some(Duration::from_millis(parameters.longest_life_ms)),
            _ => None,
        });
        let limits = Limits::new(longest_life.unwrap_or(Duration::MAX), REQUEST_SLACK);
        let history = history(lines);
        let holds = history.holds_by_lock();

        let mut findings = Vec::new();
        // Ignore the observer's probes in this check, because a lock that the observer sees is not always a grant:
        // Redlock's servers may store a lock whose grant the client has rejected.
        findings.extend(without_probes(&history).violations().into_iter().map(to_finding));
        findings.extend(history.ghosts(&limits).into_iter().map(to_finding));
        findings.extend(fencing::findings(lines, &holds));
        let notifications = loss_notification::check(&history, &holds);
        findings.extend(notifications.late);
        Self { findings, outage: availability::outage(&history, &holds), notice_ms: notifications.shortest_notice_ms }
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

/// Returns the events of the workers, without the observer's.
fn without_probes(history: &History) -> History {
    let lock_events = history.events().iter().cloned().map(lock_conformance::Line::from);
    let process_events = history.processes().iter().copied().map(lock_conformance::Line::from);
    History::new(lock_events.chain(process_events))
}

fn to_finding(violation: Violation) -> Finding {
    let rule = match violation.oracle {
        Oracle::TokenTwice | Oracle::TokenChanged | Oracle::TokenOrder => Rule::RisingTokens,
        Oracle::GhostLock => Rule::NoGhost,
        _ => Rule::OneHolder,
    };
    Finding { rule, duration: violation.duration, evidence: violation.evidence.into_iter().map(Line::Lock).collect() }
}

#[cfg(test)]
pub(crate) mod tests {
    use lock_conformance::{Became, Event, ProcessEvent, What};
    use lock_core::{BootTime, FencingToken, LockName};

    use super::*;
    use crate::trial_log::{Access, Effect, Fence, read, write};

    fn at(millis: u64) -> BootTime {
        BootTime::from_boot(Duration::from_millis(millis))
    }

    fn name() -> LockName {
        "a".parse().unwrap()
    }

    /// Returns the log lines of an acquisition, given the times in milliseconds of its request, its grant and its
    /// deadline. Each process makes only one acquisition.
    fn hold(process: u64, [requested, granted, until]: [u64; 3]) -> Vec<Line> {
        let token = FencingToken::new(process).unwrap();
        let event = |millis, what| Line::from(Event::new(at(millis), process << 32, name(), what));
        vec![event(requested, What::Asks), event(granted, What::Granted { token, until: at(until) })]
    }

    pub(crate) fn loss(process: u64, millis: u64) -> Vec<Line> {
        vec![Event::new(at(millis), process << 32, name(), What::Lost).into()]
    }

    fn process_event(process: u32, millis: u64, became: Became) -> Vec<Line> {
        vec![ProcessEvent::new(at(millis), process, became).into()]
    }

    fn access(process: u64, millis: u64, fence: Fence, deed: Access) -> Vec<Line> {
        vec![Line::Effect(Effect { at: at(millis), name: name(), fence, op: process << 32, deed })]
    }

    fn broken(lines: &[Vec<Line>]) -> Vec<Rule> {
        Verdict::of(&lines.concat()).findings.iter().map(|finding| finding.rule).collect()
    }

    /// The lease of process 1 expires at 100 ms, and process 2 holds the lock from 200 ms.
    pub(crate) fn one_after_the_other() -> Vec<Line> {
        [hold(1, [0, 10, 100]), hold(2, [150, 200, 900])].concat()
    }

    #[test]
    fn a_write_is_stale_once_the_next_holder_has_shown_itself() {
        for (fence, stale) in [(Fence::None, false), (Fence::Writes, false), (Fence::ReadsAndWrites, true)] {
            let after_a_read = [
                one_after_the_other(),
                access(2, 300, fence, Access::Read(0)),
                access(1, 310, fence, Access::Written(1)),
            ];
            let expected: &[Rule] = if stale { &[Rule::NoStaleWrite(fence)] } else { &[] };
            assert_eq!(broken(&after_a_read), expected);
            let after_a_refusal = [
                one_after_the_other(),
                access(2, 150, fence, Access::WriteRefused),
                access(1, 310, fence, Access::Written(1)),
            ];
            assert_eq!(broken(&after_a_refusal), [Rule::NoStaleWrite(fence)]);
        }
    }

    #[test]
    fn an_update_is_lost_when_the_next_one_had_not_seen_it() {
        let fence = Fence::Writes;
        let read_then_stale_write =
            || [access(2, 300, fence, Access::Read(0)), access(1, 310, fence, Access::Written(1))].concat();
        let second_read = access(2, 320, fence, Access::Read(1));
        let write = || access(2, 330, fence, Access::Written(1));
        assert_eq!(broken(&[one_after_the_other(), read_then_stale_write(), write()]), [Rule::NoLostUpdate(fence)]);
        assert_eq!(broken(&[one_after_the_other(), read_then_stale_write(), second_read, write()]), []);
    }

    #[test]
    fn only_the_holder_must_not_be_refused() {
        let fence = Fence::Writes;
        let refused = |process, millis| {
            let before = access(1, 5, fence, Access::Read(0));
            broken(&[one_after_the_other(), before, access(process, millis, fence, Access::WriteRefused)])
        };
        assert_eq!(refused(1, 50), [Rule::HolderServed(fence)]);
        assert_eq!(refused(1, 150), []);
        assert_eq!(refused(1, 300), []);
        assert_eq!(refused(2, 300), [Rule::HolderServed(fence)]);
        assert_eq!(refused(2, 900), []);
    }

    #[test]
    fn a_wait_while_no_client_holds_the_lock_is_an_outage() {
        let outage = |more: Vec<Line>| Verdict::of(&[one_after_the_other(), more].concat()).outage.as_millis();
        assert_eq!(outage(Vec::new()), 50);
        // A process with an earlier request waits through the whole gap, except while it is paused.
        let third = hold(3, [20, 950, 999]);
        assert_eq!(outage(third.clone()), 100);
        let stopped = [process_event(3, 90, Became::Stopped), process_event(3, 180, Became::Running)].concat();
        assert_eq!(outage([third, stopped].concat()), 50);
        // A killed process no longer counts as a holder.
        assert_eq!(outage([hold(3, [20, 950, 999]), process_event(1, 30, Became::Dead)].concat()), 170);
    }

    #[test]
    fn a_loss_reported_after_the_next_grant_is_too_late() {
        let verdict =
            |notified, more: Vec<Line>| Verdict::of(&[one_after_the_other(), loss(1, notified), more].concat());
        assert_eq!(verdict(110, Vec::new()).notice_ms, Some(90));
        let late = verdict(600, Vec::new());
        assert_eq!((late.notice_ms, late.breaks(Rule::Notice)), (Some(-400), true));
        // A paused holder cannot be notified, so its deadline at 100 ms counts.
        let stopped = verdict(600, process_event(1, 50, Became::Stopped));
        assert_eq!((stopped.notice_ms, stopped.breaks(Rule::Notice)), (Some(100), false));
    }

    #[test]
    fn a_file_has_all_that_a_verdict_takes() {
        let lines = [one_after_the_other(), loss(1, 600), access(2, 610, Fence::None, Access::Read(7))].concat();
        let mut file = Vec::new();
        write(&lines, &mut file).unwrap();
        assert_eq!(read(file.as_slice()).unwrap(), lines);
    }
}
