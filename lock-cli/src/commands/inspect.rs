use std::time::SystemTime;

use humantime::format_rfc3339_seconds;
use lock_config::Schemes;
use lock_core::internal::quoted;
use lock_core::{ErrorKind, Holder, Leader, Lock};
use serde_json::json;

use crate::args::InspectArgs;
use crate::exit::{Failure, Status, say};
use crate::output::{escape_json, print, print_json, print_while_read, reader_has_gone};
use crate::service::Service;
use crate::{holder, job};

/// Shows who holds a lock. A free lock is not a failure.
pub(crate) async fn inspect(args: InspectArgs, schemes: &Schemes) -> Result<Status, Failure> {
    let service = Service::find(&args.service)?;
    let lock = job::with_job(service.open(schemes)?.lock(args.name.as_str()), args.job.as_deref());
    if args.follow {
        return tokio::select! {
            result = follow(&lock, &service, args.json) => result,
            () = reader_has_gone() => Ok(Status::DONE),
        };
    }
    if args.last_period {
        return show_last_period(&lock, &args).await.map(|()| Status::DONE);
    }
    let holders = lock.holders().await?;
    if args.json {
        return print_json(&holder::lock_to_json(&holders)).map(|()| Status::DONE);
    }
    if holders.is_empty() {
        service.tell_of_missing_directory();
        print(&format!("{}\n", describe(&args.name, None)))?;
    } else {
        print(&String::from_iter(holders.iter().map(|holder| describe(&args.name, Some(holder)) + "\n")))?;
    }
    match lock.last_period().await {
        Ok(start) if start.is_some() || args.job.is_some() => print(&describe_period(&args, start))?,
        // A user who has no periodic jobs may lack the permission to read their records.
        Err(error) if !matches!(error.kind(), ErrorKind::Unsupported | ErrorKind::Denied) => {
            say(format_args!("cannot read the last period: {error}"));
        }
        _ => {}
    }
    Ok(Status::DONE)
}

async fn show_last_period(lock: &Lock, args: &InspectArgs) -> Result<(), Failure> {
    let start = lock.last_period().await?;
    if !args.json {
        return print(&describe_period(args, start));
    }
    let start = start.map(|start| format_rfc3339_seconds(start).to_string());
    let mut json = json!({ "name": lock.name(), "last_period": start });
    if let Some(job) = &args.job {
        json["job"] = job.as_str().into();
    }
    print_json(&json)
}

fn describe_period(args: &InspectArgs, start: Option<SystemTime>) -> String {
    let job = job::describe(&args.name, args.job.as_deref());
    match start.map(format_rfc3339_seconds) {
        Some(start) => format!("{job} last ran for the period from {start}\n"),
        None => format!("{job} has no recorded period\n"),
    }
}

/// Prints a line for each change, until the reader has gone or an error occurs that a retry cannot fix.
async fn follow(lock: &Lock, service: &Service, is_json: bool) -> Result<Status, Failure> {
    if !is_json {
        service.tell_of_missing_directory();
    }
    let name = lock.name();
    let mut leaders = lock.observe();
    while let Some(leader) = leaders.next().await {
        let (state, holder, error) = match leader {
            Leader::Is(holder) => ("held", Some(holder), None),
            Leader::Nobody => ("free", None, None),
            Leader::Unknown(error) if error.is_retryable() => ("unknown", None, Some(error.to_string())),
            Leader::Unknown(error) => return Err(error.into()),
            _ => continue,
        };
        let line = match error {
            _ if is_json => escape_json(&json!({ "state": state, "holder": holder, "error": error }).to_string()),
            Some(error) => format!("{} is in an unknown state: {error}", quoted(name)),
            None => describe(name, holder.as_ref()),
        };
        if !print_while_read(&format!("{line}\n"))? {
            break;
        }
    }
    Ok(Status::DONE)
}

fn describe(name: &str, holder: Option<&Holder>) -> String {
    let Some(found) = holder else { return format!("{} is free", quoted(name)) };
    let token = found.token.map(|token| format!("fencing token {token}"));
    let left = found.remaining.map(|left| format!("expires in {} unless extended", holder::in_short(left)));
    let more = token.into_iter().chain(left).map(|more| format!("; {more}")).collect::<String>();
    format!("{} is held by {}{more}", quoted(name), holder::describe(found))
}
