//! Finds the API server and the credentials for it.
mod cluster_access;
mod kubeconfig;
mod kubeconfig_section;
mod plugin;
mod source;

pub(crate) use self::cluster_access::{Access, Authorization};
pub(crate) use self::source::{Security, Source};
