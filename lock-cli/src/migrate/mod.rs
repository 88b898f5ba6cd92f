//! `lockctl migrate`: moves clients to another service without downtime.

pub(crate) mod args;
mod final_config;

use lock_config::Schemes;
use lock_core::internal::{MASK, quoted};
use lock_core::migration::{Migration, Phase};
use lock_core::{ErrorKind, Holder};
use serde_json::{Value, json};

use self::args::{Action, MigrateArgs};
use self::final_config::FinalConfig;
use crate::exit::{Failure, Status, say};
use crate::holder::{describe, to_json};
use crate::output::{print, print_json};
use crate::service::{CLOSE_WITHIN, Service};

/// A holder whose client is not in the migration, and its service: `old` or `new`.
type SingleHolder = (&'static str, Holder);

pub(crate) async fn migrate(args: &MigrateArgs, schemes: &Schemes) -> Result<Status, Failure> {
    if args.action == Action::Status && (args.back || args.force || args.show_secrets) {
        return Err(Failure::new(Status::USAGE, "--back, --force and --show-secrets apply only to migrate switch"));
    }
    let service = Service::find(&args.service)?;
    let migration = service.migration(schemes)?;
    let result = match args.action {
        Action::Status => status(args, &service, &migration).await,
        Action::Switch => switch(args, &service, &migration).await,
    };
    migration.close(CLOSE_WITHIN).await;
    result.map(|()| Status::DONE)
}

async fn status(args: &MigrateArgs, service: &Service, migration: &Migration) -> Result<(), Failure> {
    let status = migration.status().await?;
    let holders = match single_holders(migration).await {
        Err(error) if error.kind() == ErrorKind::Unsupported => Err(error),
        holders => Ok(holders?),
    };
    if args.json {
        let holder_json = |(service, holder): SingleHolder| {
            let mut holder = to_json(&holder);
            holder["service"] = service.into();
            holder
        };
        return print_json(&json!({
            "phase": status.phase.to_string(),
            "token_offset": status.token_offset,
            "record": migration.record_name(),
            "single_service_holders": holders.ok().map(|holders| Value::from_iter(holders.into_iter().map(holder_json))),
        }));
    }
    let active = if status.phase == Phase::Switched { "new" } else { "old" };
    let holders = match holders {
        Ok(holders) if holders.is_empty() => "No current holder uses only one service.".to_owned(),
        Ok(holders) => Vec::from_iter(holders.iter().map(describe_single)).join("\n"),
        Err(error) => format!("The current holders are unknown: {error}"),
    };
    print(&format!(
        "{}\n\nphase   {}\ntokens  from the {active} service, with token_offset {}\nrecord  {}\n\n{holders}\n",
        service.address()?,
        status.phase,
        status.token_offset,
        migration.record_name(),
    ))
}

async fn switch(args: &MigrateArgs, service: &Service, migration: &Migration) -> Result<(), Failure> {
    let is_done = (migration.status().await?.phase == Phase::Switched) != args.back;
    if !args.force {
        // After the switch, clients may use the target alone.
        check_holders(migration, is_done.then_some(if args.back { "old" } else { "new" })).await?;
    }
    let mut switched = migration.switch(args.back, false).await;
    if args.force
        && let Some(error) = switched.as_ref().err().filter(|error| error.kind() == ErrorKind::Unsupported)
    {
        say(format_args!("{error}; not copying the records of periodic jobs, so keep migrate_to until each has run"));
        switched = migration.switch(args.back, true).await;
    }
    let status = switched.map_err(|error| {
        let advice = match error.kind() {
            ErrorKind::Unsupported => "; see --force in lockctl man migrate",
            ErrorKind::Unavailable | ErrorKind::Lost => "; the switch may have taken effect, so run it again",
            _ => "",
        };
        Failure::new(Status::of(error.kind()), format!("{error}{advice}"))
    })?;
    if status.phase == Phase::NotSwitched {
        say(format_args!("there is no switch to undo"));
    }
    let config = FinalConfig::new(service.source(), status, args.show_secrets);
    if config.is_masked {
        say(format_args!("replace {MASK} in the printed URL, or run this again with --show-secrets"));
    }
    if args.json {
        return print_json(&config.to_json());
    }
    let phase = status.phase;
    print(&format!("# Phase: {phase}. To finish, give every client this configuration.\n{}", config.to_toml()))
}

/// Fails if a holder uses only one service, unless that is the `allowed` one.
async fn check_holders(migration: &Migration, allowed: Option<&str>) -> Result<(), Failure> {
    let outcome = if allowed.is_some() { "not safe to finish" } else { "not switched" };
    let mut holders = single_holders(migration).await.map_err(|error| {
        let advice = if error.is_retryable() { "" } else { "; --force skips this check" };
        Failure::new(Status::of(error.kind()), format!("{outcome}: cannot list the holders: {error}{advice}"))
    })?;
    holders.retain(|(service, _)| Some(*service) != allowed);
    let Some(first) = holders.first() else { return Ok(()) };
    let others = if holders.len() > 1 { " (lockctl migrate status shows more)" } else { "" };
    let message = format!("{outcome}: {}{others}; give that client this configuration", describe_single(first));
    Err(Failure::new(Status::CONTENDED, message))
}

async fn single_holders(migration: &Migration) -> lock_core::Result<Vec<SingleHolder>> {
    let by_service = ["old", "new"].into_iter().zip(migration.single_service_holders().await?);
    Ok(by_service.flat_map(|(service, holders)| holders.into_iter().map(move |holder| (service, holder))).collect())
}

fn describe_single((service, holder): &SingleHolder) -> String {
    format!("{} is held only on the {service} service, by {}", quoted(holder.name.as_str()), describe(holder))
}
