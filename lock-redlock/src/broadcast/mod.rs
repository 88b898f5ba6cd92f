//! Sends a request to all servers concurrently.
pub(crate) mod release_retry;
pub(crate) mod responses;
