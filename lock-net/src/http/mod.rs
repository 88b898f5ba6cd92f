//! An HTTP/1.1 client for one server, which never resends a write that may have taken effect.
mod body;
mod credential_loader;
mod credential_program;
mod credential_rotation;
mod endpoint;
mod overlap;
mod pool;
mod proxy;
mod retry_after;
mod route;
mod verdict;

pub use self::body::{DiscardAbove, read_response};
pub use self::credential_loader::Load;
pub use self::credential_program::Programs;
pub use self::credential_rotation::Rotation;
pub use self::endpoint::Endpoint;
pub use self::overlap::Overlap;
pub use self::pool::{Pool, Reconnected, within};
pub use self::retry_after::retry_after;
pub use self::route::{Route, Router};
pub use self::verdict::{Operation, Unauthenticated, Verdict};
