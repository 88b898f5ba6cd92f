//! An HTTP/1.1 client for one server, which never resends a write that may have taken effect.
mod credential_program;
mod credential_rotation;
mod endpoint;
mod overlap;
mod pool;
mod proxy;
mod route;

pub use self::credential_program::Programs;
pub use self::credential_rotation::{Load, Rotation, Unauthenticated};
pub use self::endpoint::Endpoint;
pub use self::overlap::Overlap;
pub use self::pool::{Pool, Reconnected, read_response, retry_after, within};
pub use self::route::{Route, Router};
