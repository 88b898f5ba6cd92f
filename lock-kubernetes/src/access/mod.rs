//! Finds the API server and the credentials for it.
mod kubeconfig;
mod plugin;
mod kubeconfig_section;
mod cluster_access;
mod source;

pub(crate) use self::cluster_access::{Access, Authorization};
pub(crate) use self::source::Source;
