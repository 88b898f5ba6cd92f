//! `lockctl migrate`: moves clients to another service without downtime.

pub(crate) mod args;
mod final_config;
mod outsiders;

use lock_config::Schemes;
use lock_core::internal::MASK;
use lock_core::unstable::migration::{Activity, Migration, Phase};
use lock_core::{ErrorKind, Level, LockName};
use serde_json::json;

use self::args::{Action, MigrateArgs};
use self::final_config::FinalConfig;
use crate::exit::{Failure, Status, log_message, warn};
use crate::output::{print, print_json};
use crate::service::{CLOSE_TIMEOUT, Service, describe_finding};

pub(crate) async fn migrate(args: &MigrateArgs, schemes: &Schemes) -> Result<Status, Failure> {
    if args.action != Action::Switch && (args.back || args.force || args.show_secrets) {
        return Err(Failure::new(Status::USAGE, "--back, --force and --show-secrets apply only to migrate switch"));
    }
    if args.action != Action::Discard && args.record.is_some() {
        return Err(Failure::new(
            Status::USAGE,
            "only migrate discard takes a record; the configuration needs --config",
        ));
    }
    let service = Service::find(&args.service, schemes)?;
    if let Some(record) = &args.record {
        discard(args, &service, schemes, record).await?;
        return Ok(Status::DONE);
    }
    let migration = service.migration(schemes)?;
    let result = if args.action == Action::Status {
        status(args, &service, &migration).await
    } else {
        switch(args, &service, &migration).await.map(|()| Status::DONE)
    };
    migration.close(CLOSE_TIMEOUT).await;
    result
}

async fn discard(args: &MigrateArgs, service: &Service, schemes: &Schemes, record: &LockName) -> Result<(), Failure> {
    let had_record = service.discard(schemes, record).await?;
    if args.json {
        return print_json(&json!({ "record": record, "discarded": had_record }));
    }
    let outcome = if had_record { "was discarded" } else { "does not exist" };
    print(&format!("{record:?} {outcome} on {}\n", service.address()?))
}

async fn status(args: &MigrateArgs, service: &Service, migration: &Migration) -> Result<Status, Failure> {
    let status = migration.status().await?;
    let outsiders = migration.outsiders().await;
    // A service that cannot list its locks still has a status.
    if let Err(error) = &outsiders
        && error.kind() != ErrorKind::Unsupported
    {
        return Err(error.clone().into());
    }
    let history = migration.check_history().await.into_vec();
    let warnings = status.warning.iter().chain(&history).filter(|finding| finding.level == Level::Warning);
    let warnings = Vec::from_iter(warnings.map(describe_finding));
    if args.json {
        let claims = |activity| outsiders.as_ref().ok().map(|found| outsiders::to_json(found, activity));
        print_json(&json!({
            "phase": status.phase.to_string(),
            "token_offset": status.token_offset,
            "record": migration.record_name(),
            "single_service_holders": claims(Activity::Holds),
            "single_service_waiters": claims(Activity::Waits),
            "unidentified_waiters": claims(Activity::WaitsUnidentified),
            "warnings": warnings,
        }))?;
        return Ok(Status::DONE);
    }
    let holders = match &outsiders {
        Ok(found) => outsiders::to_text(found),
        Err(error) => format!("The current holders are unknown: {error}"),
    };
    print(&format!(
        "{}\n\nphase   {}\ntokens  from the {} service, with token_offset {}\nrecord  {}\n\n{holders}\n",
        service.address()?,
        status.phase,
        if status.phase == Phase::Switched { "new" } else { "old" },
        status.token_offset,
        migration.record_name(),
    ))?;
    for warning in &warnings {
        warn(warning);
    }
    Ok(if status.warning.is_some() { Status::WARNED } else { Status::DONE })
}

async fn switch(args: &MigrateArgs, service: &Service, migration: &Migration) -> Result<(), Failure> {
    let phase = migration.status().await?.phase;
    if !args.force {
        check_before_switch(args, migration, phase).await?;
    }
    let mut skips_copy = false;
    let mut switched = migration.switch(args.back, skips_copy).await;
    if args.force
        && let Err(error) = &switched
        && error.kind() == ErrorKind::Unsupported
    {
        log_message(format_args!(
            "{error}; not copying the records of periodic jobs, so keep migrate_to until each has run"
        ));
        skips_copy = true;
        switched = migration.switch(args.back, skips_copy).await;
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
        log_message(format_args!("there is no switch to undo"));
    }
    let config = FinalConfig::new(service, &status, args.show_secrets);
    if config.is_masked {
        log_message(format_args!("replace {MASK} in the printed URL, or run this again with --show-secrets"));
    }
    if args.json {
        return print_json(&config.to_json());
    }
    let phase = status.phase;
    print(&format!("# Phase: {phase}. To finish, give every client this configuration.\n{}", config.to_toml()))
}

/// Checks the records of earlier migrations and the current clients. `--force` skips this.
async fn check_before_switch(args: &MigrateArgs, migration: &Migration, phase: Phase) -> Result<(), Failure> {
    let history = migration.check_history().await;
    if let Some(finding) = history.tokens {
        let message = format!("not switched: {}; --force skips this check", describe_finding(&finding));
        return Err(Failure::new(Status::CONFIG, message));
    }
    if let Some(swapped) = history.other
        && swapped.level == Level::Warning
    {
        warn(&describe_finding(&swapped));
    }
    // If the requested switch has already happened, a client is allowed to use only the service that it switched to.
    let is_switched = phase == Phase::Switched;
    let allowed = if is_switched && !args.back {
        Some(outsiders::NEW_SERVICE)
    } else if !is_switched && args.back {
        Some(outsiders::OLD_SERVICE)
    } else {
        None
    };
    outsiders::check(migration, allowed).await
}
