//! What `lockctl doctor` and `lockctl inspect` read from watermarks.
use std::time::Duration;

use crate::takeover::mark::{self, Mark};
use crate::{Error, ErrorKind, Finding, LockClient, LockName, Result};

const TOPIC: &str = "watermarks";

/// The watermark that `check_watermarks` raises and deletes. Its name is fixed, so that repeated checks by a client
/// that cannot delete it leave only one watermark behind.
const TEST_WATERMARK: &str = "lockctl/doctor";

/// What a lock's takeover mark shows about the last holder that used a takeover delay.
#[derive(Debug)]
#[non_exhaustive]
pub struct TakeoverStatus {
    /// That holder's takeover delay.
    pub delay: Duration,
    /// Whether that holder has released the lock.
    pub was_released: bool,
}

/// Returns what the takeover mark of the lock `name` shows, or `None` if the lock has no mark. This also works if
/// `client` has no takeover delay.
///
/// # Errors
///
/// Fails if the name is invalid, or the mark cannot be read.
pub async fn takeover_status(client: &LockClient, name: &str) -> Result<Option<TakeoverStatus>> {
    let mark_name = mark::name_for(&LockName::new(name)?)?;
    // Raising a watermark to 0 only reads it.
    let mark = Mark(client.raise_watermark(&mark_name, 0).await?);
    if mark == Mark(0) {
        return Ok(None);
    }
    Ok(Some(TakeoverStatus { delay: mark.delay(), was_released: !mark.is_open() }))
}

/// Checks that the client may raise and delete watermarks. Returns `None` if the backend has no watermarks.
///
/// A failure to raise one is a refusal if the client has a takeover delay. Any other failure is only a note.
pub async fn check_watermarks(client: &LockClient) -> Option<Finding> {
    let capabilities = client.capabilities();
    if !capabilities.has_watermarks {
        return None;
    }
    let has_takeover_delay = capabilities.takeover_delay.is_some();
    let name = LockName::new(TEST_WATERMARK).expect("the name is valid");

    if let Err(error) = client.raise_watermark(&name, 1).await {
        if has_takeover_delay {
            return Some(Finding::refused(TOPIC, error.in_context("takeover_delay needs watermarks"), ""));
        }
        return Some(failure_note("raise", &error, "periodic jobs and migrate_to fail; locks are not affected"));
    }
    if let Err(error) = client.clear_watermark(&name).await {
        return Some(failure_note("delete", &error, "the record of a periodic job cannot be reset"));
    }
    if has_takeover_delay && capabilities.allows_eviction {
        let found = "the URL allows eviction, and an allkeys-* policy also evicts takeover marks";
        let consequence = "takeover_delay prevents a second holder only with a volatile-* policy";
        return Some(Finding::note(TOPIC, found, consequence));
    }
    Some(Finding::good(TOPIC, "a watermark was raised and deleted"))
}

fn failure_note(action: &str, error: &Error, consequence: &str) -> Finding {
    if matches!(error.kind(), ErrorKind::Denied | ErrorKind::Unsupported) {
        Finding::note(TOPIC, format!("this client cannot {action} a watermark: {error}"), consequence)
    } else {
        Finding::note(TOPIC, format!("the permissions for watermarks were not checked: {error}"), "")
    }
}
