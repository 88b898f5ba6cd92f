//! An HTTP client for the API server.
mod client;
mod external;
mod message;
mod session;

pub(crate) use self::client::{ApiClient, Transport};
pub(crate) use self::external::ExternalClient;
pub(crate) use self::message::{Request, Response, StreamedBody};
