use std::sync::Mutex;

use lock_core::Result;
use lock_core::internal::{ConnectionLog, lock};

/// Settings that are read from files for each connection. The last valid ones remain in use while the files are
/// missing or invalid, as they can be during a rotation.
#[derive(Debug)]
pub struct LastGood<T> {
    settings: Mutex<Option<T>>,
    log: ConnectionLog,
}

impl<T> Default for LastGood<T> {
    fn default() -> Self {
        Self { settings: Mutex::default(), log: ConnectionLog::default() }
    }
}

impl<T: Clone> LastGood<T> {
    /// Stores and returns the settings in `read`. If `read` is an error, returns the last valid settings instead.
    ///
    /// # Errors
    ///
    /// The error in `read`, if the settings have never been valid.
    pub fn update(&self, read: Result<T>) -> Result<T> {
        let mut settings = lock(&self.settings);
        match (read, &*settings) {
            (Ok(new), _) => Ok(settings.insert(new).clone()),
            (Err(error), None) => Err(error),
            (Err(error), Some(old)) => {
                self.log.stale_settings(&error);
                Ok(old.clone())
            }
        }
    }
}
