//! fencelock: each name is that of an item of another crate.
#![allow(unused_imports, reason = "the imports are the test")]

use fencelock::backend::{Backend, async_trait, contract, read_files};
use fencelock::{connect, connect_blocking};

macro_rules! same_types {
    ($facade:path = $origin:ident: $($name:ident)+) => {
        const _: () = {
            use $facade as facade;
            $(const _: fn(facade::$name) -> $origin::$name = |value| value;)+
        };
    };
}

same_types! { fencelock = lock_config: LockConfig Schemes }
same_types! { fencelock = lock_core:
    About Address BootTime Capabilities Clock Credentials CredentialsProvider Election Error ErrorKind ExpiryClock
    Fencing FencingToken Finding Holder Leader Lease LeaseSet LeaseState Level Lock LockClient LockClientBuilder
    LockGuard LockName LockSet LockUrl LossReason Lost MemoryBackend Mode MultiLock Observer Order OwnerId Password
    Permit Release Restart Scope Secret Semaphore Tls TtlChange TtlPer Watching Op TestLocks
}
const _: fn(fencelock::Result<()>) -> lock_core::Result<()> = |value| value;

same_types! { fencelock::backend = lock_config: Scheme }
same_types! { fencelock::backend = lock_core: Attempt Claim Contention Extension Grant Host Mode Notice Place Timeouts }
const _: fn(fencelock::backend::Page<()>) -> lock_core::Page<()> = |value| value;
const _: fn(fencelock::backend::Settings<'_>) -> lock_core::Settings<'_> = |value| value;

same_types! { fencelock::etcd = lock_etcd: EtcdBackend EtcdConfig }
same_types! { fencelock::file = lock_file: FileBackend FileConfig }
same_types! { fencelock::postgres = lock_postgres: PostgresBackend PostgresConfig }
same_types! { fencelock::redis = lock_redis: RedisBackend RedisConfig SentinelConfig }
same_types! { fencelock::redlock = lock_redlock: RedlockBackend RedlockConfig }
same_types! { fencelock::zookeeper = lock_zookeeper: ZooKeeperBackend ZooKeeperConfig }
