//! Finds the API server and the credentials for it.
mod kubeconfig;
mod plugin;
mod section;
mod server;
mod source;

pub(crate) use self::server::{Access, Authorization};
pub(crate) use self::source::Source;
