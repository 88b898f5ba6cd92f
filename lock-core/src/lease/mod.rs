//! What a holder and its keeper both have of one grant.

mod commands;
mod handle;
mod lost;
mod signal;
mod state;
mod status;
mod validity;

pub(crate) use self::commands::Command;
pub use self::handle::Lease;
pub(crate) use self::handle::PendingLease;
pub use self::lost::Lost;
pub(crate) use self::signal::Signal;
pub(crate) use self::state::End;
pub use self::state::LeaseState;
pub(crate) use self::status::{CommandKind, LeaseStatus};
pub(crate) use self::validity::Validity;
