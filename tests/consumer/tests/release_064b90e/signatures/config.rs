//! lock-config.
use std::fmt::Debug;

use lock_config::{LockConfig, Scheme, Schemes};
use lock_core::{Backend, Capabilities, LockClient, LockClientBuilder, LockUrl, Result};
use serde::de::DeserializeOwned;
use static_assertions::assert_impl_all;

use super::send;

assert_impl_all!(LockConfig: Clone, Debug, DeserializeOwned, From<&'static LockConfig>);
assert_impl_all!(LockConfig: From<&'static String>, From<&'static str>, Send, Sync, Unpin);

async fn lock_config_connect(this: &LockConfig) -> Result<LockClient> {
    send(LockConfig::connect(this)).await
}

const _: fn(&LockConfig) -> Result<LockClientBuilder> = LockConfig::builder;
const _: fn(&LockConfig) -> Result<&LockUrl> = LockConfig::url;

assert_impl_all!(Scheme: Clone, Debug, Send, Sync, Unpin);

fn scheme_new<B: Backend>(
    name: impl Into<String>,
    build: impl Fn(&LockUrl) -> Result<B> + Send + Sync + 'static,
) -> Scheme {
    Scheme::new(name, build)
}

fn scheme_with_about(this: Scheme, about: impl Into<String>) -> Scheme {
    Scheme::with_about(this, about)
}

fn scheme_with_aliases<N: Into<String>>(this: Scheme, aliases: impl IntoIterator<Item = N>) -> Scheme {
    Scheme::with_aliases(this, aliases)
}

fn scheme_with_example(this: Scheme, url: impl Into<String>) -> Scheme {
    Scheme::with_example(this, url)
}

const _: fn(&Scheme) -> &str = Scheme::name;
const _: fn(&Scheme) -> &str = Scheme::about;
const _: fn(&Scheme) -> &str = Scheme::example;
const _: fn(&Scheme) -> Result<Capabilities> = Scheme::capabilities;

assert_impl_all!(Schemes: Clone, Debug, Default, Send, Sync, Unpin);
const _: fn() -> Schemes = Schemes::empty;
const _: fn() -> Schemes = Schemes::builtin;

fn schemes_with<B: Backend>(
    this: Schemes,
    name: impl Into<String>,
    build: impl Fn(&LockUrl) -> Result<B> + Send + Sync + 'static,
) -> Schemes {
    Schemes::with(this, name, build)
}

const _: fn(Schemes, Scheme) -> Schemes = Schemes::with_scheme;

fn schemes_iter(this: &Schemes) -> impl Iterator<Item = &Scheme> {
    Schemes::iter(this)
}

fn schemes_builder(this: &Schemes, config: impl Into<LockConfig>) -> Result<LockClientBuilder> {
    Schemes::builder(this, config)
}

async fn schemes_connect(this: &Schemes, config: impl Into<LockConfig>) -> Result<LockClient> {
    Schemes::connect(this, config).await
}

async fn schemes_connect_with(
    this: &Schemes,
    config: impl Into<LockConfig>,
    settings: impl FnOnce(LockClientBuilder) -> LockClientBuilder,
) -> Result<LockClient> {
    Schemes::connect_with(this, config, settings).await
}

async fn connect(url: &str) -> Result<LockClient> {
    send(lock_config::connect(url)).await
}

fn schemes_connect_is_send(schemes: &Schemes) -> impl Send {
    schemes.connect("memory:")
}
