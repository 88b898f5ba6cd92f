#![doc = include_str!("../README.md")]
#![cfg_attr(docsrs, feature(doc_cfg))]

#[doc(inline)]
pub use lock_config::{LockConfig, Schemes, connect, connect_blocking};
#[doc(inline)]
pub use lock_core::{
    About, Address, BootTime, Capabilities, Clock, Credentials, CredentialsProvider, Election, Error, ErrorKind,
    ExpiryClock, Fencing, FencingToken, Finding, Finished, Holder, Leader, Lease, LeaseSet, LeaseState, Level, Lock,
    LockClient, LockClientBuilder, LockGuard, LockName, LockSet, LockUrl, LossReason, Lost, MemoryBackend, Mode,
    MultiLock, Observer, Order, OwnerId, Password, PeriodicJob, Permit, Release, Restart, Result, Scope, Secret,
    Semaphore, Ticket, Tls, TtlChange, TtlPer, Watching,
};
#[cfg(feature = "test-util")]
#[doc(inline)]
pub use lock_core::{Op, TestLocks};
#[cfg(feature = "etcd")]
#[doc(inline)]
pub use lock_etcd as etcd;
#[cfg(all(feature = "file", any(target_os = "linux", target_os = "macos"), target_pointer_width = "64"))]
#[doc(inline)]
pub use lock_file as file;
#[cfg(feature = "kubernetes")]
#[doc(inline)]
pub use lock_kubernetes as kubernetes;
#[cfg(feature = "mysql")]
#[doc(inline)]
pub use lock_mysql as mysql;
#[cfg(feature = "postgres")]
#[doc(inline)]
pub use lock_postgres as postgres;
#[cfg(feature = "redis")]
#[doc(inline)]
pub use lock_redis as redis;
#[cfg(feature = "redlock")]
#[doc(inline)]
pub use lock_redlock as redlock;
#[cfg(feature = "s3")]
#[doc(inline)]
pub use lock_s3 as s3;
#[cfg(feature = "zookeeper")]
#[doc(inline)]
pub use lock_zookeeper as zookeeper;

/// Types for implementing a backend.
///
/// Implement [`Backend`](backend::Backend) according to the [`contract`](backend::contract), register it with
/// [`Schemes::with`], and test it with the `lock-conformance` crate.
pub mod backend {
    #[doc(inline)]
    pub use lock_config::{Scheme, SchemeProperties};
    #[doc(no_inline)]
    pub use lock_core::async_trait;
    #[doc(inline)]
    pub use lock_core::{
        Attempt, Backend, Claim, Contention, Extension, Grant, Host, Mode, Notice, Page, Place, Settings, Timeouts,
        Weakness, contract, read_files, report_progress,
    };
    #[cfg(feature = "record")]
    #[doc(inline)]
    pub use lock_record as record;
}
