//! The requests for watermarks, which periodic jobs, migrations and the takeover delay use.
use std::time::Duration;

use crate::takeover::mark::{self, Mark};
use crate::{ErrorKind, Finding, LockClient, LockName, Result};

/// The name is fixed, so that checks that cannot delete it leave only one watermark behind.
const TRIAL: &str = "lockctl/doctor";

/// The last holder of a lock that had a takeover delay.
#[derive(Debug)]
#[non_exhaustive]
pub struct TakeoverStatus {
    /// Its delay.
    pub delay: Duration,
    /// Whether it has released the lock.
    pub was_released: bool,
}

impl LockClient {
    /// Checks the permissions for watermarks. Without a takeover delay, a failure is only a note.
    #[doc(hidden)]
    pub async fn check_watermarks(&self) -> Option<Finding> {
        if !self.capabilities().has_watermarks {
            return None;
        }
        let name = LockName::new(TRIAL).expect("the name is valid");
        let (action, error, consequence) = match self.raise_watermark(&name, 1).await {
            Err(error) if self.capabilities().takeover_delay.is_some() => {
                return Some(Finding::refused("watermarks", error.in_context("takeover_delay needs watermarks"), ""));
            }
            Err(error) => ("raise", error, "periodic jobs and migrate_to fail; locks are not affected"),
            Ok(_) => match self.clear_watermark(&name).await {
                Err(error) => ("delete", error, "the record of a periodic job cannot be reset"),
                Ok(()) if self.capabilities().takeover_delay.is_some() && self.capabilities().allows_eviction => {
                    let found = "the URL allows eviction, and an allkeys-* policy also evicts takeover marks";
                    let consequence = "takeover_delay prevents a second holder only with a volatile-* policy";
                    return Some(Finding::note("watermarks", found, consequence));
                }
                Ok(()) => return Some(Finding::good("watermarks", "a watermark was raised and deleted")),
            },
        };
        Some(if matches!(error.kind(), ErrorKind::Denied | ErrorKind::Unsupported) {
            Finding::note("watermarks", format!("this client cannot {action} a watermark: {error}"), consequence)
        } else {
            Finding::note("watermarks", format!("the permissions for watermarks were not checked: {error}"), "")
        })
    }

    /// Returns what the takeover mark of the lock `name` shows, if it has one. This client need not have a delay.
    #[doc(hidden)]
    pub async fn takeover_status(&self, name: &str) -> Result<Option<TakeoverStatus>> {
        let mark = Mark(self.raise_watermark(&mark::name_for(&LockName::new(name)?)?, 0).await?);
        Ok((mark != Mark(0)).then(|| TakeoverStatus { delay: mark.delay(), was_released: !mark.is_open() }))
    }

    pub(crate) async fn raise_watermark(&self, name: &LockName, to: u64) -> Result<u64> {
        let name = name.clone();
        self.call_backend(async move |backend| backend.raise_watermark(&name, to).await).await
    }

    pub(crate) async fn clear_watermark(&self, name: &LockName) -> Result<()> {
        let name = name.clone();
        self.call_backend(async move |backend| backend.clear_watermark(&name).await).await
    }

    pub(crate) async fn list_watermarks(&self) -> Result<Vec<LockName>> {
        self.collect_pages(async |backend, after| backend.list_watermarks(after.as_ref()).await).await
    }
}
