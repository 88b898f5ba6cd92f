//! URLs and configuration fields.
use fencelock::LockConfig;
use serde_json::{Value, json};

/// A builder opens no connection and no file.
fn assert_accepted(config: Value) {
    let builder = serde_json::from_value::<LockConfig>(config.clone()).unwrap().builder();
    assert!(builder.is_ok(), "{config}: {builder:?}");
}

#[test]
fn every_field_and_requirement_is_accepted() {
    assert_accepted(json!({ "url": "redis://a", "namespace": "Staging-1_a.b", "takeover_delay": "30s" }));
    assert_accepted(json!({ "url": "redis://a", "takeover_delay": 0 }));
    assert_accepted(json!({
        "url": "redis+sentinel://a/main?replicas=1&lock_delay=30s",
        "takeover_delay": 30,
        "require": "exclusion:restart,exclusion:failover,exclusion:clock-jump,exclusion:data-loss,fencing:restart",
    }));
}

#[test]
fn every_option_is_accepted() {
    for url in [
        "redis://a?prefix=&delete_foreign=true",
        "redlock://a,b,c?prefix=&delete_foreign=true",
        "kubernetes://shop?server=https://a:6443&proxy=true",
        "kubernetes://shop?context=admin@prod&proxy=false",
        "s3://shop?proxy=true",
        "s3://shop?proxy=false",
        "mysql://app@a/shop?allow_cleartext=true",
        "mysql://app@a/shop?allowCleartextPasswords=true",
        "mysql://app@a/shop?enable-cleartext-plugin=true",
        "mysql://app@a/shop?enable_cleartext_plugin=true",
        "mysql://app@/shop?localSocket=/run/mysqld/mysqld.sock",
    ] {
        assert_accepted(json!(url));
    }
}

#[test]
fn mysql_accepts_the_urls_of_other_drivers() {
    let schemes = "mysql2 trilogy mysqlgis mysql-connector mysqli pdo-mysql mysql+aiomysql mysql+asyncmy mysql+cymysql \
        mysql+mysqlconnector mysql+mysqldb mysql+pymysql mysql+mariadbconnector mariadb+aiomysql mariadb+asyncmy \
        mariadb+mariadbconnector mariadb+mysqlconnector mariadb+mysqldb mariadb+pymysql";
    for scheme in schemes.split(' ') {
        assert_accepted(json!(format!("{scheme}://app:secret@a/shop")));
    }
    for url in [
        "mysql2://app@a/shop?encoding=utf8mb4&pool=5&checkout_timeout=5",
        "mysql+pymysql://app@a/shop?ssl_disabled=True",
        "jdbc:mysql://a/shop?user=app&password=secret&useSSL=false&verifyServerCertificate=false",
        "jdbc:mariadb://a/shop?user=app&password=secret",
        "app:secret@tcp(a:3306)/shop?parseTime=true",
        "app:secret@unix(/run/mysqld/mysqld.sock)/shop",
        "mysql://app:secret@tcp(a:3306)/shop",
    ] {
        assert_accepted(json!(url));
    }
}
