//! The requests for watermarks, which periodic jobs, migrations and the takeover delay use.
use crate::{LockClient, LockName, Result};

impl LockClient {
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
