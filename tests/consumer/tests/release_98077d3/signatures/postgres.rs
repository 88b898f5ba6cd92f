//! lock-postgres.
use std::fmt::Debug;

use lock_core::{Address, Backend, LockUrl, Password, Result, Tls};
use lock_postgres::{PostgresBackend, PostgresConfig};
use static_assertions::assert_impl_all;

assert_impl_all!(PostgresBackend: Backend, Debug, Send, Sync, Unpin);
const _: fn(PostgresConfig) -> PostgresBackend = PostgresBackend::new;

assert_impl_all!(PostgresConfig: Clone, Debug, Send, Sync, Unpin);
const _: u16 = PostgresConfig::DEFAULT_PORT;
const _: &str = PostgresConfig::DEFAULT_SCHEMA;

fn postgres_config_new<A: Into<Address>>(
    servers: impl IntoIterator<Item = A>,
    database: impl Into<String>,
) -> PostgresConfig {
    PostgresConfig::new(servers, database)
}

fn postgres_config_with_user(this: PostgresConfig, user: impl Into<String>) -> PostgresConfig {
    PostgresConfig::with_user(this, user)
}

const _: fn(PostgresConfig, Password) -> PostgresConfig = PostgresConfig::with_password;
const _: fn(PostgresConfig, Tls) -> PostgresConfig = PostgresConfig::with_tls;
const _: fn(PostgresConfig, &str) -> Result<PostgresConfig> = PostgresConfig::with_schema;
const _: fn(PostgresConfig) -> PostgresConfig = PostgresConfig::without_notifications;
const _: fn(&PostgresConfig, Option<&str>) -> String = PostgresConfig::schema_sql;
const _: fn(&LockUrl) -> Result<PostgresConfig> = PostgresConfig::from_url;

const _: fn(lock_postgres::Tls) -> Tls = |value| value;
