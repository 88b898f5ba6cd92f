//! Checks the protected resource for stale writes, lost updates and rejected holders.
use std::collections::{BTreeMap, HashMap};
use std::time::Duration;

use lock_conformance::Hold;
use lock_core::LockName;

use crate::rule::{Finding, Rule};
use crate::trial_log::{Access, Effect, Fence, Line};

/// Returns the violations at each counter, in the order in which the resource handled the requests.
pub(crate) fn findings(lines: &[Line], holds_by_lock: &HashMap<&LockName, Vec<Hold>>) -> Vec<Finding> {
    let mut effects_by_counter: BTreeMap<(&str, Fence), Vec<&Effect>> = BTreeMap::new();
    for line in lines {
        if let Line::Effect(effect) = line {
            effects_by_counter.entry((effect.name.as_str(), effect.fence)).or_default().push(effect);
        }
    }

    let mut findings = Vec::new();
    for effects in effects_by_counter.values() {
        for (index, effect) in effects.iter().enumerate() {
            let holds = holds_by_lock.get(&effect.name).map(Vec::as_slice).unwrap_or_default();
            findings.extend(check_effect(effect, &effects[..index], holds));
        }
    }
    findings
}

/// Checks one effect against the `earlier` effects at the same counter.
fn check_effect(effect: &Effect, earlier: &[&Effect], holds: &[Hold]) -> Vec<Finding> {
    let finding = |rule, conflicting: &Effect| Finding {
        rule,
        duration: Duration::ZERO,
        evidence: vec![Line::Effect(conflicting.clone()), Line::Effect(effect.clone())],
    };
    let mut findings = Vec::new();
    match effect.deed {
        Access::Read(_) => {}
        Access::Written(_) => {
            if let Some(access) = access_by_later_holder(effect, earlier, holds) {
                findings.push(finding(Rule::NoStaleWrite(effect.fence), access));
            }
            if let Some(overwritten) = first_unseen_write(effect, earlier) {
                findings.push(finding(Rule::NoLostUpdate(effect.fence), overwritten));
            }
        }
        Access::ReadRefused | Access::WriteRefused => {
            // The evidence shows the previous access as the cause of the rejection.
            if is_by_current_holder(effect, holds)
                && let Some(previous) = earlier.last()
            {
                findings.push(finding(Rule::HolderServed(effect.fence), previous));
            }
        }
    }
    findings
}

/// Returns the first of the `earlier` accesses whose client was granted the lock after the client that sent `write`.
/// Such an access makes `write` stale. A read counts only if the counter checks tokens on reads.
fn access_by_later_holder<'a>(write: &Effect, earlier: &[&'a Effect], holds: &[Hold]) -> Option<&'a Effect> {
    let writer_rank = rank(holds, write.op)?;
    let is_relevant = |effect: &Effect| match effect.deed {
        Access::Written(_) | Access::WriteRefused => true,
        Access::Read(_) | Access::ReadRefused => write.fence == Fence::ReadsAndWrites,
    };
    let is_by_later_holder = |effect: &Effect| rank(holds, effect.op).is_some_and(|other| other > writer_rank);
    earlier.iter().find(|effect| is_relevant(effect) && is_by_later_holder(effect)).copied()
}

/// Returns the first write that the client that sent `write` has not seen, that is, a write made under another
/// acquisition after that client last accessed the counter.
fn first_unseen_write<'a>(write: &Effect, earlier: &[&'a Effect]) -> Option<&'a Effect> {
    let unseen = match earlier.iter().rposition(|effect| effect.op == write.op) {
        Some(last_own_access) => &earlier[last_own_access + 1..],
        None => earlier,
    };
    unseen.iter().find(|effect| matches!(effect.deed, Access::Written(_))).copied()
}

/// Returns whether the client that caused `effect` held the lock at that time, and its grant was still the latest one.
fn is_by_current_holder(effect: &Effect, holds: &[Hold]) -> bool {
    let last = holds.iter().rfind(|hold| hold.granted <= effect.at);
    last.is_some_and(|hold| hold.op == effect.op && effect.at < hold.end)
}

/// Returns the position of the acquisition `op` among `holds`, which are in the order in which the clients reported
/// their grants.
fn rank(holds: &[Hold], op: u64) -> Option<usize> {
    holds.iter().position(|hold| hold.op == op)
}
