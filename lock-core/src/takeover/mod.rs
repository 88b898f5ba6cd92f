//! The takeover delay: mutual exclusion that survives a service that ends a grant before its lease.
//!
//! A holder whose grant has been replaced cannot extend it, so its lease ends at most one TTL after the next grant. A
//! successor that waits that long on its own monotonic clock is alone. The delay is the maximum TTL, and a
//! [`mark`] for each lock shows whether the previous holder has released it.
//!
//! 1. The successor acquires the grant, and keeps extending it.
//! 2. It reads the mark. If that is open, it waits until the mark is closed or the delay has elapsed.
//! 3. It opens the mark, with a new sequence number.
//! 4. It confirms its grant by an extension. So it has held the grant since step 1, no other holder has its sequence
//!    number, and every later one reads its mark. Only now does the caller get the guard.
//! 5. It writes the mark again after each extension, and closes it with its release. If that fails, the next holder
//!    only waits needlessly.
//!
//! [`successor`] has steps 2 to 4, and [`holder`] has the limit on leases and step 5. See
//! `docs/internals-takeover.md`.

pub(crate) mod holder;
pub(crate) mod mark;
pub(crate) mod successor;

use std::time::Duration;

use crate::{Capabilities, Error, ErrorKind, Result};

const MAX_DELAY: Duration = Duration::from_secs(24 * 60 * 60);

const ASSUMPTION: &str = "all clients of the lock have a takeover_delay, the service keeps its watermarks, and it \
                          never extends a grant that it has replaced; or as long as the backend's own assumption holds";

/// Checks that a `backend` can be used with this `delay`.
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

/// Checks that the name of a lock leaves room for that of its mark.
pub(crate) fn check_name(name: &str, client: &Capabilities) -> Result<()> {
    let length = name.len();
    let limit = client.max_name_bytes;
    if client.takeover_delay.is_some() && length > limit {
        let message = format!("invalid lock name: expected at most {limit} bytes with takeover_delay, got {length}");
        return Err(Error::new(ErrorKind::InvalidName, message));
    }
    Ok(())
}

/// Returns the guarantees and limits of a client that has this `delay`.
pub(crate) fn capabilities(delay: Duration, mut backend: Capabilities) -> Capabilities {
    backend.takeover_delay = Some(delay);
    backend.assumption = ASSUMPTION;
    backend.is_clock_jump_safe = true;
    backend.ttl_max = backend.ttl_max.min(delay);
    // One mark cannot show that all readers have released.
    backend.can_share = false;
    backend.max_name_bytes = backend.max_name_bytes.saturating_sub(mark::PREFIX.len());
    backend
}
