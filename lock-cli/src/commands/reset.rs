//! `lockctl reset`.
use humantime::format_rfc3339_seconds;
use lock_config::Schemes;
use lock_core::ErrorKind;
use lock_core::internal::TAKEOVER_MARK_PREFIX;

use crate::exit::{Failure, Status};
use crate::job;
use crate::output::print;
use crate::service::{CLOSE_TIMEOUT, Service, ServiceArgs};

/// Delete the record of a job's last period
///
/// The next `lockctl run --once-per` then runs its command, even if the current period has already had a run. Use it to
/// repeat a job, or after a host with a wrong clock has recorded a period in the future. The lock and its holder are
/// not affected. The exit status is 0 even if there was no record. The record of a migration is refused.
///
/// The name @takeover:LOCK deletes the mark that takeover_delay keeps for LOCK. No client may be using that lock.
#[derive(clap::Args, Debug)]
pub(crate) struct ResetArgs {
    /// Lock name
    name: String,

    /// Reset the job that runs with this --job
    #[arg(long, value_name = "JOB")]
    job: Option<String>,

    #[command(flatten)]
    service: ServiceArgs,
}

/// Deletes the record of a job's last period. It is not a failure if there is none.
pub(crate) async fn reset(args: &ResetArgs, schemes: &Schemes) -> Result<Status, Failure> {
    let locks = Service::find(&args.service, schemes)?.open(schemes)?;
    let lock = job::with_job(locks.lock(args.name.as_str()), args.job.as_deref());
    let is_mark = args.name.starts_with(TAKEOVER_MARK_PREFIX);
    // A takeover mark is stored like a period, and is deleted even if it cannot be read.
    let outcome = match lock.last_period().await {
        Ok(None) if is_mark => "does not exist".to_owned(),
        _ if is_mark => "was deleted".to_owned(),
        Ok(Some(start)) => format!("was reset; its last period started at {}", format_rfc3339_seconds(start)),
        Ok(None) => "had no recorded period".to_owned(),
        // `Denied` means either an invalid record or a missing permission. An invalid record has to be deleted too, so
        // continue. If a permission is missing, `reset_period` fails below.
        Err(error) if error.kind() == ErrorKind::Denied => "was reset".to_owned(),
        Err(error) => return Err(error.into()),
    };
    lock.reset_period().await?;
    print(&format!("{} {outcome}\n", job::describe(&args.name, args.job.as_deref())))?;
    locks.close(CLOSE_TIMEOUT).await;
    Ok(Status::DONE)
}
