//! The backends, and their names in fencelock.
use std::fmt::Debug;
use std::panic::{RefUnwindSafe, UnwindSafe};
use std::time::Duration;

use lock_core::{Backend, LockUrl, Result};
use lock_kubernetes::{KubernetesBackend, KubernetesConfig, LeaseStore};
use lock_mysql::{MySqlBackend, MySqlConfig, TableStore};
use lock_postgres::PostgresConfig;
use lock_record::{RecordBackend, Store};
use lock_redis::RedisConfig;
use lock_redlock::majority::Votes;
use lock_s3::{BucketStore, S3Backend, S3Config};
use static_assertions::assert_impl_all;

assert_impl_all!(KubernetesBackend: Backend, Debug, RefUnwindSafe, Send, Sync, Unpin, UnwindSafe);
assert_impl_all!(KubernetesConfig: Clone, Debug, Send, Sync, Unpin);
assert_impl_all!(LeaseStore: From<KubernetesConfig>, Store, Unpin);
const _: fn(&LockUrl) -> Result<KubernetesConfig> = KubernetesConfig::from_url;
const _: fn(KubernetesConfig) -> KubernetesBackend = KubernetesBackend::new;
const _: fn(fencelock::kubernetes::KubernetesBackend) -> RecordBackend<LeaseStore> = |value| value;

assert_impl_all!(MySqlBackend: Backend, Debug, RefUnwindSafe, Send, Sync, Unpin, UnwindSafe);
assert_impl_all!(MySqlConfig: Clone, Debug, Send, Sync, Unpin);
assert_impl_all!(TableStore: From<MySqlConfig>, Store, Unpin);
const _: fn(&LockUrl) -> Result<MySqlConfig> = MySqlConfig::from_url;
const _: fn(MySqlConfig) -> MySqlBackend = MySqlBackend::new;
const _: fn(fencelock::mysql::MySqlBackend) -> RecordBackend<TableStore> = |value| value;
const _: fn(&MySqlConfig, Option<&str>) -> String = MySqlConfig::schema_sql;

assert_impl_all!(S3Backend: Backend, Debug, RefUnwindSafe, Send, Sync, Unpin, UnwindSafe);
assert_impl_all!(S3Config: Clone, Debug, Send, Sync, Unpin);
assert_impl_all!(BucketStore: From<S3Config>, Store, Unpin);
const _: fn(&LockUrl) -> Result<S3Config> = S3Config::from_url;
const _: fn(S3Config) -> S3Backend = S3Backend::new;
const _: fn(fencelock::s3::S3Backend) -> RecordBackend<BucketStore> = |value| value;

const _: fn(PostgresConfig) -> PostgresConfig = PostgresConfig::without_schema_creation;
const _: fn(PostgresConfig) -> PostgresConfig = PostgresConfig::without_environment;

const _: fn(RedisConfig, Duration) -> RedisConfig = RedisConfig::with_lock_delay;

const _: fn(Votes, usize) -> bool = Votes::is_quorum;
