//! The lease: the state of one grant, which the holder and its keeper share.

mod commands;
mod extension;
mod first_loss;
mod handle;
mod lifecycle_input;
mod lost;
mod signal;
mod state;
mod validity;

pub(crate) use self::commands::Command;
pub use self::first_loss::first_loss;
pub use self::handle::Lease;
pub(crate) use self::handle::PendingLease;
pub(crate) use self::lifecycle_input::{CommandKind, HoldOptions, LeaseStatus};
pub use self::lost::Lost;
pub(crate) use self::signal::Signal;
pub(crate) use self::state::End;
pub use self::state::LeaseState;
pub(crate) use self::validity::Validity;
