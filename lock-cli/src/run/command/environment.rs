//! The environment variables that the command receives, such as `LOCK_NAME` and `LOCK_TOKEN`.
use std::env;

use lock_core::LockClient;

use crate::nested::OWNER;
use crate::run::args::RunArgs;
use crate::run::held_locks::Held;
use crate::run::target::Target;
use crate::service::Service;

/// The owners of the other locks that a command runs under, separated by spaces.
const OUTER_OWNERS: &str = "LOCK_OUTER_OWNERS";

/// Returns the variables to set for the command, with `None` for those to remove.
pub(crate) fn variables(
    args: &RunArgs,
    held: &Held,
    target: &Target,
    service: &Service,
    locks: &LockClient,
) -> Vec<(String, Option<String>)> {
    let mut variables = lock_variables(args, held);
    if let Some(run) = target.periodic_run() {
        variables.push(("LOCK_PERIOD", Some(run.start().to_string())));
    }
    let of_locks = variables.into_iter().map(|(name, value)| (name.to_owned(), value));
    of_locks.chain(service.variables(locks)).collect()
}

/// Returns the variables that describe the held locks.
fn lock_variables(args: &RunArgs, held: &Held) -> Vec<(&'static str, Option<String>)> {
    // A permit's guard is named after its slot, so the search by name fails for a semaphore. It then falls back to the
    // first guard, which is the only one.
    let guard_of =
        |name: &str| held.guards().iter().find(|guard| guard.name().as_str() == name).unwrap_or(held.first());
    let main = guard_of(&args.name);

    let mut other_owners = Vec::from_iter(enclosing_owners());
    for guard in held.guards() {
        if guard.owner() != main.owner() {
            other_owners.push(guard.owner().to_string());
        }
    }
    let other_owners = if other_owners.is_empty() { None } else { Some(other_owners.join(" ")) };

    let mut variables = vec![
        ("LOCK_NAME", Some(args.name.clone())),
        (OWNER, Some(main.owner().to_string())),
        ("LOCK_TOKEN", Some(main.token().to_string())),
        ("LOCK_MODE", Some(main.mode().to_string())),
        (OUTER_OWNERS, other_owners),
    ];
    if let Some(slot) = held.slot() {
        variables.push(("LOCK_SLOT", Some(slot.to_string())));
    }
    if !args.also.is_empty() {
        let tokens = Vec::from_iter(args.names().map(|name| guard_of(name).token().to_string()));
        variables.push(("LOCK_TOKENS", Some(tokens.join(" "))));
    }
    variables
}

/// Returns the owners of the locks that this process runs under, separated by spaces.
pub(crate) fn enclosing_owners() -> Option<String> {
    let values = [OUTER_OWNERS, OWNER].into_iter().filter_map(|variable| env::var(variable).ok());
    let owners = Vec::from_iter(values).join(" ");
    if owners.is_empty() { None } else { Some(owners) }
}
