//! Remembers for a few seconds whether the server's settings are safe for locks.
use std::time::Duration;

use lock_core::Result;
use tokio::sync::Mutex;
use tokio::time::Instant;

const MAX_AGE: Duration = Duration::from_secs(5);

#[derive(Default)]
pub(crate) struct SettingsCache(Mutex<Option<(Instant, Result<()>)>>);

impl SettingsCache {
    /// Returns a recent verdict, or else that of `check`. A failure to read the settings is not cached.
    pub(crate) async fn get_or_check(&self, check: impl Future<Output = Result<Result<()>>>) -> Result<()> {
        let mut cached = self.0.lock().await;
        if let Some((_, verdict)) = cached.as_ref().filter(|(read_at, _)| read_at.elapsed() < MAX_AGE) {
            return verdict.clone();
        }
        let verdict = check.await?;
        *cached = Some((Instant::now(), verdict.clone()));
        verdict
    }
}
