//! The requests for watermarks, which periodic jobs, migrations and the takeover delay use.
use std::sync::Arc;

use crate::keeper::ClientContext;
use crate::{Backend, LockClient, LockName, Result};

impl LockClient {
    pub(crate) async fn raise_watermark(&self, name: &LockName, to: u64) -> Result<u64> {
        let name = name.clone();
        self.call_backend(async move |backend| backend.raise_watermark(&name, to).await).await
    }

    /// Like [`raise_watermark`](Self::raise_watermark), but it also works while the client is closing.
    pub(super) async fn raise_watermark_despite_close(&self, name: &LockName, to: u64) -> Result<u64> {
        let name = name.clone();
        let raise = async move |backend: Arc<dyn Backend>| backend.raise_watermark(&name, to).await;
        self.call_backend_while(ClientContext::check_process, raise).await
    }

    pub(crate) async fn clear_watermark(&self, name: &LockName) -> Result<()> {
        let name = name.clone();
        self.call_backend(async move |backend| backend.clear_watermark(&name).await).await
    }

    pub(crate) async fn list_watermarks(&self) -> Result<Vec<LockName>> {
        self.collect_pages(async |backend, after| backend.list_watermarks(after.as_ref()).await).await
    }
}
