//! lock-zookeeper.
use std::fmt::Debug;
use std::hash::Hash;

use lock_core::{Address, Backend, LockUrl, Password, Result, Tls};
use lock_zookeeper::{Acl, ZooKeeperBackend, ZooKeeperConfig};
use static_assertions::assert_impl_all;

assert_impl_all!(ZooKeeperBackend: Backend, Debug, Send, Sync, Unpin);
const _: fn(ZooKeeperConfig) -> ZooKeeperBackend = ZooKeeperBackend::new;

assert_impl_all!(ZooKeeperConfig: Clone, Debug, Send, Sync, Unpin);

assert_impl_all!(Acl: Copy, Debug, Eq, Hash, Send, Sync, Unpin);
const _: &[Acl] = &[Acl::Open, Acl::Digest];
const _: u16 = ZooKeeperConfig::DEFAULT_PORT;
const _: &str = ZooKeeperConfig::DEFAULT_ROOT;

fn zookeeper_config_new<A: Into<Address>>(servers: impl IntoIterator<Item = A>) -> ZooKeeperConfig {
    ZooKeeperConfig::new(servers)
}

const _: fn(&LockUrl) -> Result<ZooKeeperConfig> = ZooKeeperConfig::from_url;
const _: fn(ZooKeeperConfig, Tls) -> ZooKeeperConfig = ZooKeeperConfig::with_tls;

fn zookeeper_config_with_login(this: ZooKeeperConfig, user: impl Into<String>, password: Password) -> ZooKeeperConfig {
    ZooKeeperConfig::with_login(this, user, password)
}

const _: fn(ZooKeeperConfig, Acl) -> ZooKeeperConfig = ZooKeeperConfig::with_acl;

fn zookeeper_config_with_root(this: ZooKeeperConfig, path: impl AsRef<str>) -> ZooKeeperConfig {
    ZooKeeperConfig::with_root(this, path)
}

const _: fn() -> Tls = lock_zookeeper::Tls::new;
