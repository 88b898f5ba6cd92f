//! An HTTP/1.1 client for one server, which never resends a write.
mod endpoint;
mod overlap;
mod pool;
mod rotation;

pub use self::endpoint::Endpoint;
pub use self::overlap::Overlap;
pub use self::pool::{Pool, Reconnected, retry_after};
pub use self::rotation::{Load, Rotation, Unauthenticated};
