//! Tickets, with which a lock outlives its process.
//!
//! A detached lock is an ordinary grant that no keeper extends. Its [`Ticket`] has the grant's owner and token, with
//! which any client can extend or release it. Two more locks make sure that only one client at a time does so:
//!
//! | lock | held | purpose |
//! | --- | --- | --- |
//! | the *marker* | from the first `detach` until the release | the ticket is valid only while this is held |
//! | the *bearer lock* | by each resumed guard | an ordinary exclusive claim, which also extends the other two |
//!
//! The bearer lock alone is not enough. A release request can arrive after any delay, even after its sender has lost
//! the bearer lock, and it would then free the lock under the next bearer. So a bearer first releases the marker, then
//! confirms that it is the bearer, and only then releases the lock. Every later bearer finds the marker gone, and
//! does not start.

mod bearer;
mod grants;
mod value;

use crate::{Capabilities, Error, ErrorKind, Mode, Result};

pub(crate) use self::bearer::Bearer;
pub(crate) use self::grants::{is_ticket_lock, issue, marker_name, renew};
pub use self::value::Ticket;

/// Fails with `Unsupported` if a client with these capabilities cannot detach or resume a lock in this mode.
pub(crate) fn check_supported(client: &Capabilities, mode: Mode) -> Result<()> {
    let message = if mode == Mode::Shared {
        "tickets are not supported for shared locks; use an exclusive lock"
    } else if client.can_detach {
        return Ok(());
    } else if client.takeover_delay.is_some() {
        "tickets are not supported with takeover_delay; hold the lock in one process, or remove the delay"
    } else if client.has_partial_grants {
        "tickets are not supported during a migration; hold the lock in one process, or finish the migration"
    } else {
        "this backend does not support tickets; hold the lock in one process, or use Redis, Redlock, etcd, PostgreSQL, \
         MySQL, Kubernetes or S3"
    };
    Err(Error::new(ErrorKind::Unsupported, message))
}
