//! Moves clients from one lock service to another while they keep running. See `docs/migration.md`.
//!
//! No fixed sequence of configurations keeps fencing tokens increasing: all clients have to change from one service's
//! tokens to the other's at the same instant. So a migrating client holds each lock on both services, and reads from a
//! shared `record` whose token it is to use. `acquire` has that protocol, and `switch` changes the record.
//!
//! `lock-config` and lockctl use this module. It is not a public API, and may change in any release.

mod acquire;
mod backend;
mod capabilities;
mod holders;
mod offset;
mod record;
mod services;
mod single_holders;
mod state;
mod switch;

pub use self::offset::offset_between;
pub use self::record::Phase;
pub use self::switch::{Migration, MigrationStatus};
