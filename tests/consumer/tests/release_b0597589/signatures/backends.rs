//! The typed configurations of the backends.
use bytes::Bytes;
use hyper::body::Body;
use hyper::{Request, Response};
use lock_core::{Password, Result};
use lock_kubernetes::KubernetesConfig;
use lock_mysql::MySqlConfig;
use lock_postgres::PostgresConfig;
use lock_redis::{RedisConfig, SentinelConfig};
use lock_redlock::RedlockConfig;
use lock_s3::S3Config;

use super::is;

type BoxError = Box<dyn std::error::Error + Send + Sync>;

const _: fn(KubernetesConfig, lock_kubernetes::Tls) -> KubernetesConfig = KubernetesConfig::with_tls;
const _: fn(MySqlConfig, lock_mysql::Tls) -> MySqlConfig = MySqlConfig::with_tls;
const _: fn(RedisConfig, lock_redis::Tls) -> RedisConfig = RedisConfig::with_tls;
const _: fn(RedlockConfig, lock_redlock::Tls) -> RedlockConfig = RedlockConfig::with_tls;
const _: fn(S3Config, lock_s3::Tls) -> S3Config = S3Config::with_tls;

fn with_login<U: Into<String>>() {
    is::<fn(KubernetesConfig, U, Password) -> KubernetesConfig>(KubernetesConfig::with_login);
    is::<fn(MySqlConfig, U, Password) -> MySqlConfig>(MySqlConfig::with_login);
    is::<fn(PostgresConfig, U, Password) -> PostgresConfig>(PostgresConfig::with_login);
    is::<fn(RedisConfig, U, Password) -> RedisConfig>(RedisConfig::with_login);
    is::<fn(RedlockConfig, U, Password) -> RedlockConfig>(RedlockConfig::with_login);
    is::<fn(S3Config, U, Password) -> S3Config>(S3Config::with_login);
    is::<fn(SentinelConfig, U, Password) -> SentinelConfig>(SentinelConfig::with_login);
}

const _: fn(RedisConfig, bool) -> RedisConfig = RedisConfig::with_delete_foreign;

fn kubernetes_with_client<C, Q, F, B, E>(
    this: KubernetesConfig,
    client: C,
    send: impl Fn(C, Request<Q>) -> F + Send + Sync + 'static,
) -> Result<KubernetesConfig>
where
    C: Clone + Send + Sync + 'static,
    Q: From<Bytes>,
    F: Future<Output = Result<Response<B>, E>> + Send + 'static,
    B: Body<Data = Bytes, Error: Into<BoxError>> + Send + 'static,
    E: Into<BoxError>,
{
    KubernetesConfig::with_client::<C, Q, F, B, E>(this, client, send)
}
