//! The stores that `memory:` URLs name.
use std::collections::BTreeMap;
use std::sync::Mutex;

use lock_core::internal::{PerProcess, lock};
use lock_core::{LockUrl, MemoryBackend, Result};

pub(crate) fn memory(url: &LockUrl) -> Result<MemoryBackend> {
    /// The shared stores, keyed by the path of their URL.
    ///
    /// A store outlives its clients, so that its tokens keep increasing and its records are kept.
    static STORES: PerProcess<Mutex<BTreeMap<String, MemoryBackend>>> = PerProcess::new(|_| Mutex::default());

    let mut settings = url.settings();
    let name = settings.path();
    let is_private = settings.flag("private")?.unwrap_or(false);
    if !settings.hosts().is_empty() || name == "/" || (is_private && !name.is_empty()) {
        return Err(settings.invalid("expected memory:, memory:/NAME or memory:?private=true"));
    }
    settings.refuse_lock_delay("remove it: locks in memory end with the process of their holders")?;
    settings.finish()?;
    if is_private {
        return Ok(MemoryBackend::new());
    }
    Ok(lock(STORES.get()).entry(name.to_owned()).or_default().clone())
}
