//! lock-etcd.
use std::fmt::Debug;

use lock_core::{Address, Backend, LockUrl, Password, Result, Tls};
use lock_etcd::{EtcdBackend, EtcdConfig};
use static_assertions::assert_impl_all;

assert_impl_all!(EtcdBackend: Backend, Debug, Send, Sync, Unpin);
const _: fn(EtcdConfig) -> EtcdBackend = EtcdBackend::new;

assert_impl_all!(EtcdConfig: Clone, Debug, Send, Sync, Unpin);
const _: u16 = EtcdConfig::DEFAULT_PORT;
const _: &str = EtcdConfig::DEFAULT_PREFIX;

fn etcd_config_new<A: Into<Address>>(servers: impl IntoIterator<Item = A>) -> EtcdConfig {
    EtcdConfig::new(servers)
}

const _: fn(&LockUrl) -> Result<EtcdConfig> = EtcdConfig::from_url;
const _: fn(EtcdConfig, Tls) -> EtcdConfig = EtcdConfig::with_tls;

fn etcd_config_with_login(this: EtcdConfig, user: impl Into<String>, password: Password) -> EtcdConfig {
    EtcdConfig::with_login(this, user, password)
}

fn etcd_config_with_prefix(this: EtcdConfig, prefix: impl Into<String>) -> EtcdConfig {
    EtcdConfig::with_prefix(this, prefix)
}

const _: fn() -> Tls = lock_etcd::Tls::new;
