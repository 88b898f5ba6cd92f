//! Finds the API server and the credentials for it.
mod kubeconfig;
mod plugin;
mod server;
mod source;

pub(crate) use self::server::Access;
pub(crate) use self::source::Source;
