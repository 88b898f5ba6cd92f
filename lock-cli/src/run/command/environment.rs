//! The environment variables that the command receives, such as `LOCK_NAME` and `LOCK_TOKEN`.
use std::collections::{HashMap, HashSet};
use std::env;

use lock_config::unstable::env::{OWNER, Variables};
use lock_core::{FencingToken, Mode, OwnerId};

use crate::run::args::RunArgs;
use crate::run::held_locks::Held;
use crate::run::target::Target;

/// The owners of the other locks that a command runs under, separated by spaces.
const OUTER_OWNERS: &str = "LOCK_OUTER_OWNERS";

/// What the command learns about the grants of its locks.
pub(crate) struct Grants {
    /// The owner and the fencing token for each name on the command line, in that order.
    by_name: Vec<(OwnerId, FencingToken)>,
    mode: Mode,
    slot: Option<usize>,
}

impl Grants {
    pub(crate) fn of(args: &RunArgs, held: &Held) -> Self {
        // A permit's guard is named after its slot, so the search by name fails for a semaphore. It then falls back to
        // the first guard, which is the only one.
        let guard_of = |name: &str| held.guard(name).unwrap_or(held.first());
        let by_name = args.names().map(guard_of).map(|guard| (guard.owner(), guard.token())).collect();
        Self { by_name, mode: guard_of(&args.name).mode(), slot: held.slot() }
    }

    /// Returns grants whose variables are at least as long as those of any real grants.
    pub(crate) fn longest(args: &RunArgs) -> Self {
        let mut owners = HashMap::new();
        let grant = |name| (*owners.entry(name).or_insert_with(OwnerId::random), FencingToken::MAX);
        Self { by_name: args.names().map(grant).collect(), mode: Mode::Exclusive, slot: args.permits }
    }

    /// Returns the variables that describe the held locks.
    pub(crate) fn variables(&self, args: &RunArgs, target: &Target) -> Variables {
        let (owner, token) = self.by_name[0];
        let mut listed = HashSet::from([owner]);
        let mut other_owners = Vec::from_iter(enclosing_owners());
        for (other, _) in &self.by_name {
            if listed.insert(*other) {
                other_owners.push(other.to_string());
            }
        }
        let other_owners = if other_owners.is_empty() { None } else { Some(other_owners.join(" ")) };

        let mut variables = vec![
            ("LOCK_NAME", Some(args.name.clone())),
            (OWNER, Some(owner.to_string())),
            ("LOCK_TOKEN", Some(token.to_string())),
            ("LOCK_MODE", Some(self.mode.to_string())),
            (OUTER_OWNERS, other_owners),
        ];
        if let Some(slot) = self.slot {
            variables.push(("LOCK_SLOT", Some(slot.to_string())));
        }
        if !args.also.is_empty() {
            let tokens = Vec::from_iter(self.by_name.iter().map(|(_, token)| token.to_string()));
            variables.push(("LOCK_TOKENS", Some(tokens.join(" "))));
        }
        if let Some(run) = target.periodic_run() {
            variables.push(("LOCK_PERIOD", Some(run.start().to_string())));
        }
        variables.into_iter().map(|(name, value)| (name.to_owned(), value)).collect()
    }
}

/// Returns the owners of the locks that this process runs under, separated by spaces.
pub(crate) fn enclosing_owners() -> Option<String> {
    let values = [OUTER_OWNERS, OWNER].into_iter().filter_map(|variable| env::var(variable).ok());
    let owners = Vec::from_iter(values).join(" ");
    if owners.is_empty() { None } else { Some(owners) }
}
