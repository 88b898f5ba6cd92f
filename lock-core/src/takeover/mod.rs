//! The takeover delay, which preserves mutual exclusion even if the service ends a grant before the holder's lease has
//! expired.
//!
//! A holder whose grant has been replaced cannot extend it, so its lease ends at most one TTL after the next grant. If
//! the next holder, the successor, waits that long on its own monotonic clock, it is the only holder. The delay is
//! therefore the maximum TTL. Each lock has a [`mark`], which is open unless the previous holder has released the lock.
//!
//! 1. The successor acquires the grant, and keeps extending it.
//! 2. It reads the mark. If the mark is open, it waits until the mark is closed or the delay has elapsed.
//! 3. It opens the mark, with a new sequence number.
//! 4. It confirms its grant by an extension. Success shows that it has held the grant since step 1. No other holder
//!    can therefore have the same sequence number, and every later holder will read this mark. Only now does the caller
//!    get the guard. Only a confirmed mark may be closed, so neither a cancellation, nor `close`, nor the exit of the
//!    process interrupts steps 3 and 4.
//! 5. It writes the mark again after each extension, and closes the mark when it releases the lock. If closing fails,
//!    the only consequence is that the next holder waits needlessly.
//!
//! [`successor`] implements steps 2 to 4. [`holder`] implements step 5, and limits each lease to the delay. See
//! `docs/internals/takeover.md`.

pub(crate) mod holder;
pub(crate) mod mark;
pub(crate) mod successor;

use std::time::Duration;

use crate::{Capabilities, Error, ErrorKind, Result};

const MAX_DELAY: Duration = Duration::from_secs(24 * 60 * 60);

const ASSUMPTION: &str = "all clients of the lock have a takeover_delay, the service keeps its watermarks, and it \
                          never extends a grant that it has replaced; or as long as the backend's own assumption holds";

/// Checks that `delay` can be used with a backend, whose capabilities are `backend`.
pub(crate) fn check(delay: Duration, backend: &Capabilities) -> Result<()> {
    let min = backend.shortest_ttl();
    if !backend.has_watermarks {
        let message = "takeover_delay needs watermarks, which this backend lacks";
        return Err(Error::new(ErrorKind::InvalidConfig, message));
    }
    if !(min..=MAX_DELAY).contains(&delay) {
        let message = format!("invalid takeover_delay {delay:?}: expected {min:?} to 24h for this backend");
        return Err(Error::new(ErrorKind::InvalidConfig, message));
    }
    Ok(())
}

/// Checks that a lock's name is short enough for the name of its mark, which adds a prefix. `client` is the client's
/// capabilities.
pub(crate) fn check_name(name: &str, client: &Capabilities) -> Result<()> {
    let length = name.len();
    let limit = client.max_name_bytes;
    if client.takeover_delay.is_some() && length > limit {
        let message = format!("invalid lock name: expected at most {limit} bytes with takeover_delay, got {length}");
        return Err(Error::new(ErrorKind::InvalidName, message));
    }
    Ok(())
}

/// Returns the capabilities of a client that has this `delay`, given those of its `backend`.
pub(crate) fn capabilities(delay: Duration, mut backend: Capabilities) -> Capabilities {
    backend.takeover_delay = Some(delay);
    backend.assumption = ASSUMPTION;
    backend.has_paused_leader_risk = false;
    backend.is_clock_jump_safe = true;
    backend.ttl_max = backend.ttl_max.min(delay);
    // Shared locks are not supported, since one mark cannot show that all readers have released the lock.
    backend.can_share = false;
    // A ticket can outlast any delay, and its bearers do not write the mark.
    backend.can_detach = false;
    backend.max_name_bytes = backend.max_name_bytes.saturating_sub(mark::PREFIX.len());
    backend
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Backend, MemoryBackend};

    #[test]
    fn the_longest_delay_is_the_one_that_the_error_states() {
        let backend = MemoryBackend::new().capabilities();
        let day = Duration::from_secs(86_400);
        check(day, &backend).unwrap();
        let error = check(day + Duration::from_millis(1), &backend).unwrap_err();
        assert!(error.to_string().contains("expected 10ms to 24h"), "{error}");
    }
}
