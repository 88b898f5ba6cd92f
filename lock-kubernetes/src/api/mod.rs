//! An HTTP client for the API server.
mod client;
mod message;
mod session;

pub(crate) use self::client::ApiClient;
pub(crate) use self::message::{Request, Response};
