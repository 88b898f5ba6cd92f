//! The requests for watermarks, which periodic jobs and migrations use.
use crate::{ErrorKind, Finding, LockClient, LockName, Result};

/// The name is fixed, so that checks that cannot delete it leave only one watermark behind.
const TRIAL: &str = "lockctl/doctor";

impl LockClient {
    /// Checks the permissions for watermarks. A failure is only a note, since most users need none.
    #[doc(hidden)]
    pub async fn check_watermarks(&self) -> Option<Finding> {
        if !self.capabilities().has_watermarks {
            return None;
        }
        let name = LockName::new(TRIAL).expect("the name is valid");
        let (action, error, consequence) = match self.raise_watermark(&name, 1).await {
            Err(error) => ("raise", error, "periodic jobs and migrate_to fail; locks are not affected"),
            Ok(_) => match self.clear_watermark(&name).await {
                Err(error) => ("delete", error, "the record of a periodic job cannot be reset"),
                Ok(()) => return Some(Finding::good("watermarks", "a watermark was raised and deleted")),
            },
        };
        Some(if matches!(error.kind(), ErrorKind::Denied | ErrorKind::Unsupported) {
            Finding::note("watermarks", format!("this client cannot {action} a watermark: {error}"), consequence)
        } else {
            Finding::note("watermarks", format!("the permissions for watermarks were not checked: {error}"), "")
        })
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
