#![doc = include_str!("../README.md")]
#![cfg_attr(docsrs, feature(doc_cfg))]
// Each store uses only a part of the shared code.
#![cfg_attr(not(all(feature = "file", feature = "redis")), allow(dead_code))]

mod error;
#[cfg(feature = "etcd")]
mod etcd;
#[cfg(feature = "file")]
mod file;
#[cfg(any(feature = "file", feature = "object-store"))]
mod file_name;
mod holder;
#[cfg(feature = "object-store")]
mod object;
mod record;
#[cfg(feature = "redis")]
mod redis;
#[cfg(any(feature = "mysql", feature = "postgres", feature = "sqlite"))]
mod sql;

pub use crate::error::{Error, Result};
#[cfg(feature = "etcd")]
pub use crate::etcd::EtcdFence;
#[cfg(feature = "file")]
pub use crate::file::FileFence;
#[cfg(feature = "object-store")]
pub use crate::object::{ConditionalStore, ObjectError, ObjectFence};
#[cfg(feature = "object-store")]
#[doc(hidden)]
pub use crate::object::{Probe, Verdict, is_conflict};
#[cfg(feature = "redis")]
pub use crate::redis::RedisFence;
#[cfg(any(feature = "mysql", feature = "postgres", feature = "sqlite"))]
pub use crate::sql::{SqlDatabase, SqlFence, TokenRow};
