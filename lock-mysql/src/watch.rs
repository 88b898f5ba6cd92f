//! MySQL has no notifications, so one task polls all locks for which the client has waiters.
use std::collections::HashMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures_util::stream::{BoxStream, StreamExt, unfold};
use lock_core::LockName;
use lock_core::internal::lock;
use lock_record::{Kind, Stored};
use tokio::sync::watch::Sender;
use tokio::time::sleep;

use crate::sql::{self, KnownVersion};
use crate::table::{Table, Version};

const POLL_INTERVAL: Duration = Duration::from_millis(50);
const ERROR_BACKOFF: Duration = Duration::from_secs(1);

type Latest = Sender<Option<Stored<Version>>>;

/// The latest state of each watched name. The polling task runs while any name is watched.
#[derive(Clone, Default)]
pub(crate) struct Watches(Arc<Mutex<HashMap<Vec<u8>, Latest>>>);

impl Watches {
    pub(crate) fn subscribe(&self, table: &Table, name: &LockName) -> BoxStream<'static, Stored<Version>> {
        let mut names = lock(&self.0);
        if names.is_empty() {
            tokio::spawn(self.clone().poll(table.clone()));
        }
        let receiver = names.entry(name.as_str().into()).or_default().subscribe();
        let changes = unfold(receiver, async |mut latest| {
            latest.changed().await.ok()?;
            let stored = latest.borrow_and_update().clone()?;
            Some((stored, latest))
        });
        changes.boxed()
    }

    async fn poll(self, table: Table) {
        sleep(POLL_INTERVAL).await;
        while let Some(known) = self.known_versions() {
            for page in known.chunks(sql::PAGE) {
                let Ok(rows) = table.select::<3>(&sql::changed(page)).await else {
                    sleep(ERROR_BACKOFF).await;
                    break;
                };
                for row in &rows {
                    let [name, ..] = row;
                    // After an error, the known version stays the same, so the next poll selects the row again.
                    if let Ok(Some(stored)) = table.decode_row(Kind::Lock, row).await
                        && let Some(latest) = lock(&self.0).get(name)
                    {
                        latest.send_replace(Some(stored));
                    }
                }
                sleep(POLL_INTERVAL).await;
            }
        }
    }

    /// Stops watching the names that have no waiters, and returns the known versions of the others. Returns `None` if
    /// no name is left.
    fn known_versions(&self) -> Option<Vec<KnownVersion>> {
        let mut names = lock(&self.0);
        names.retain(|_, latest| !latest.is_closed());
        if names.is_empty() {
            return None;
        }
        let known = names.iter().map(|(name, latest)| {
            let version = latest.borrow().as_ref().map(|stored| stored.version.clone());
            KnownVersion { name: name.clone(), version: version.unwrap_or_default() }
        });
        Some(known.collect())
    }
}
