//! The watermark that records a job's last period.
use crate::base::excerpt;
use crate::migration::is_record;
use crate::{Error, ErrorKind, Lock, LockClient, LockName, Result};

#[derive(Clone, Debug)]
pub(super) struct JobRecord {
    client: LockClient,
    pub(super) name: LockName,
}

impl JobRecord {
    /// Returns the record of the job that runs under `lock`.
    ///
    /// A record is safe only if all its writers hold the same lock. To ensure that, the record's name starts with the
    /// lock's name.
    pub(super) fn of(lock: &Lock) -> Result<Self> {
        let invalid = |message| Err(Error::new(ErrorKind::InvalidName, message));
        let name = lock.valid_name()?;
        let name = match lock.options.job.as_deref() {
            None => name,
            Some(job) if job.is_empty() || job.contains('/') => {
                let job = excerpt(job);
                return invalid(format!("invalid job name \"{job}\": expected a non-empty string without a slash"));
            }
            Some(job) => LockName::new(format!("{name}/job/{job}"))
                .map_err(|error| error.in_context("invalid job name for the record LOCK/job/JOB"))?,
        };
        if is_record(&name) {
            return invalid(format!(
                "{name:?} is the record of a migration, on which fencing tokens depend, and not of a periodic job; to \
                 undo a switch, run `lockctl migrate switch --back`"
            ));
        }
        Ok(Self { client: lock.client.clone(), name })
    }

    pub(super) async fn read(&self) -> Result<u64> {
        // Raising a watermark to 0 only reads it.
        self.raise(0).await
    }

    pub(super) async fn raise(&self, to: u64) -> Result<u64> {
        self.client.raise_watermark(&self.name, to).await
    }

    pub(super) async fn clear(&self) -> Result<()> {
        self.client.clear_watermark(&self.name).await
    }
}
