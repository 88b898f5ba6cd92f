//! lock-config.
use std::borrow::Cow;
use std::rc::Rc;
use std::str::FromStr;
use std::sync::Arc;

use lock_config::{LockConfig, Schemes};
use lock_core::{CredentialsProvider, LockClient, Result};
use static_assertions::assert_impl_all;

assert_impl_all!(LockConfig: From<&'static Arc<str>>, From<&'static Box<str>>, From<&'static Rc<str>>, FromStr);
assert_impl_all!(LockConfig: From<&'static &'static String>, From<&'static &'static str>);
assert_impl_all!(LockConfig: From<&'static Cow<'static, str>>, From<&'static mut String>, From<&'static mut str>);
const _: fn(&LockConfig) -> Result<LockClient> = LockConfig::connect_blocking;
const _: fn(LockConfig, CredentialsProvider) -> LockConfig = LockConfig::with_credentials;
const _: fn(LockConfig, CredentialsProvider) -> LockConfig = LockConfig::with_migration_credentials;

fn schemes_connect_blocking(this: &Schemes, config: impl Into<LockConfig>) -> Result<LockClient> {
    Schemes::connect_blocking(this, config)
}

const _: fn(&str) -> Result<LockClient> = lock_config::connect_blocking;
