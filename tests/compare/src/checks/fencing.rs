//! The rules about what a lock protects.
use std::collections::{BTreeMap, HashMap};
use std::time::Duration;

use lock_conformance::Hold;
use lock_core::LockName;

use crate::rule::{Finding, Rule};
use crate::trial_log::{Deed, Effect, Fence, Line};

/// Every broken rule, from what the resources reported, in the order in which they handled it.
pub(crate) fn findings(lines: &[Line], holds: &HashMap<&LockName, Vec<Hold>>) -> Vec<Finding> {
    let mut effects: BTreeMap<(&str, Fence), Vec<&Effect>> = BTreeMap::new();
    for line in lines {
        if let Line::Effect(effect) = line {
            effects.entry((effect.name.as_str(), effect.fence)).or_default().push(effect);
        }
    }
    let mut findings = Vec::new();
    for ((_, fence), effects) in effects {
        let holds = holds.get(&effects[0].name).map(Vec::as_slice).unwrap_or_default();
        for (number, effect) in effects.iter().enumerate() {
            let before = &effects[..number];
            let found = match effect.deed {
                Deed::Written(_) => [
                    stale(effect, before, holds).map(|other| (Rule::NoStaleWrite(fence), other)),
                    overwritten(effect, before).map(|other| (Rule::NoLostUpdate(fence), other)),
                ],
                Deed::ReadRefused | Deed::WriteRefused if has_the_lock(effect, holds) => {
                    // What it was refused for is whatever was there last.
                    [before.last().map(|other| (Rule::HolderServed(fence), *other)), None]
                }
                _ => [None, None],
            };
            findings.extend(found.into_iter().flatten().map(|(rule, other)| Finding {
                rule,
                duration: Duration::ZERO,
                evidence: [other, effect].map(|effect| Line::Effect(effect.clone())).into(),
            }));
        }
    }
    findings
}

/// What a later holder did at the resource before this write, if it was there.
fn stale<'a>(write: &Effect, before: &[&'a Effect], holds: &[Hold]) -> Option<&'a Effect> {
    let writer = rank(holds, write.op)?;
    let has_shown_itself = |effect: &Effect| match effect.deed {
        Deed::Written(_) | Deed::WriteRefused => true,
        Deed::Read(_) | Deed::ReadRefused => write.fence == Fence::ReadsAndWrites,
    };
    let later = |effect: &Effect| rank(holds, effect.op).is_some_and(|other| other > writer);
    before.iter().find(|effect| has_shown_itself(effect) && later(effect)).copied()
}

/// Somebody else's write since the writer last saw the number.
fn overwritten<'a>(write: &Effect, before: &[&'a Effect]) -> Option<&'a Effect> {
    let unseen = before.iter().rev().take_while(|effect| effect.op != write.op);
    unseen.filter(|effect| matches!(effect.deed, Deed::Written(_))).last().copied()
}

/// Whether whoever did this had the lock, and nobody had got it since.
fn has_the_lock(effect: &Effect, holds: &[Hold]) -> bool {
    let last = holds.iter().rfind(|hold| hold.granted <= effect.at);
    last.is_some_and(|hold| hold.op == effect.op && effect.at < hold.end)
}

/// Returns the position of a grant in the order in which the clients reported them.
fn rank(holds: &[Hold], op: u64) -> Option<usize> {
    holds.iter().position(|hold| hold.op == op)
}
