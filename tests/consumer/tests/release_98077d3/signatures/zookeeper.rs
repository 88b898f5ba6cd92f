//! lock-zookeeper.
use lock_core::Password;
use lock_zookeeper::ZooKeeperConfig;

fn zookeeper_config_with_sasl_digest_md5(
    this: ZooKeeperConfig,
    user: impl Into<String>,
    password: Password,
) -> ZooKeeperConfig {
    ZooKeeperConfig::with_sasl_digest_md5(this, user, password)
}
