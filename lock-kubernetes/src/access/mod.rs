//! Finds the API server and the credentials for it.
mod cluster_access;
mod kubeconfig;
mod kubeconfig_section;
mod plugin;
mod settings;
mod source;
mod yaml;

pub(crate) use self::cluster_access::{Access, Authorization};
#[cfg(feature = "_fuzzing")]
pub(crate) use self::kubeconfig::parse as parse_kubeconfig;
pub(crate) use self::settings::Settings;
pub(crate) use self::source::{Security, Source};
