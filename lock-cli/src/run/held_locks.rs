//! The locks under which a command runs.
use std::env;

use futures_util::future::{join_all, select_all};
use lock_core::{BootTime, Clock, LockGuard, LockName, LockSet, LossReason, Permit, Release};

use crate::exit::say;
use crate::nested::OWNER;
use crate::run::args::RunArgs;

/// The owners of the other locks that a command runs under, separated by spaces.
const OUTER_OWNERS: &str = "LOCK_OUTER_OWNERS";

pub(crate) struct Held {
    /// Never empty.
    guards: Vec<LockGuard>,
    slot: Option<usize>,
}

impl Held {
    /// Returns the variables for the command, with `None` for one to remove.
    pub(crate) fn variables(&self, args: &RunArgs) -> Vec<(&'static str, Option<String>)> {
        // A permit has the name of its slot.
        let guard =
            |name: &str| self.guards.iter().find(|guard| guard.name().as_str() == name).unwrap_or(&self.guards[0]);
        let main = guard(&args.name);
        let others = self.guards.iter().map(LockGuard::owner).filter(|owner| *owner != main.owner());
        let outer = Vec::from_iter(owners_around().into_iter().chain(others.map(|owner| owner.to_string())));
        let mut variables = vec![
            ("LOCK_NAME", Some(args.name.clone())),
            (OWNER, Some(main.owner().to_string())),
            ("LOCK_TOKEN", Some(main.token().to_string())),
            ("LOCK_MODE", Some(main.mode().to_string())),
            (OUTER_OWNERS, (!outer.is_empty()).then(|| outer.join(" "))),
        ];
        variables.extend(self.slot.map(|slot| ("LOCK_SLOT", Some(slot.to_string()))));
        if !args.also.is_empty() {
            let tokens = Vec::from_iter(args.names().map(|name| guard(name).token().to_string()));
            variables.push(("LOCK_TOKENS", Some(tokens.join(" "))));
        }
        variables
    }

    pub(crate) fn guards(&self) -> &[LockGuard] {
        &self.guards
    }

    pub(crate) fn first(&self) -> &LockGuard {
        &self.guards[0]
    }

    /// Returns the lock whose deadline limits the command, with that deadline.
    pub(crate) fn first_to_expire(&self) -> (&LockGuard, BootTime) {
        let deadlines = self.guards.iter().map(|guard| (guard, guard.deadline()));
        deadlines.min_by_key(|(_, deadline)| *deadline).expect("there is at least one guard")
    }

    /// Resolves when any lock is lost.
    pub(crate) async fn lost(&self) -> (LockName, LossReason) {
        let (reason, index, _) = select_all(self.guards.iter().map(LockGuard::lost)).await;
        (self.guards[index].name().clone(), reason)
    }

    /// Releases all locks. Returns one that the service no longer had, although its lease was valid.
    ///
    /// A failed release is retried in the background, and closing the client reports whether that has succeeded.
    pub(crate) async fn release(&self) -> Option<LockName> {
        let releases = self.guards.iter().map(async |guard| {
            let deadline = guard.deadline();
            let released = guard.release().await;
            if let Some(error) = released.as_ref().err().filter(|error| !error.is_retryable()) {
                say(error);
            }
            // After the deadline, this response would say nothing about the time before.
            let was_gone = matches!(released, Ok(Release::NotHeld)) && Clock::system().now() < deadline;
            was_gone.then(|| guard.name().clone())
        });
        join_all(releases).await.into_iter().flatten().next()
    }

    /// Returns the guard of the lock `name`, and drops the others.
    pub(crate) fn into_guard(self, name: &LockName) -> LockGuard {
        self.guards.into_iter().find(|guard| guard.name() == name).expect("the name is that of a guard")
    }
}

impl From<LockGuard> for Held {
    fn from(guard: LockGuard) -> Self {
        Self { guards: vec![guard], slot: None }
    }
}

impl From<LockSet> for Held {
    fn from(set: LockSet) -> Self {
        Self { guards: set.into_guards(), slot: None }
    }
}

impl From<Permit> for Held {
    fn from(permit: Permit) -> Self {
        Self { slot: Some(permit.slot()), guards: vec![permit.into()] }
    }
}

/// Returns the owners of the locks that this process runs under.
pub(super) fn owners_around() -> Option<String> {
    let owners = [OUTER_OWNERS, OWNER].into_iter().filter_map(|variable| env::var(variable).ok());
    Some(owners.collect::<Vec<_>>().join(" ")).filter(|owners| !owners.is_empty())
}
