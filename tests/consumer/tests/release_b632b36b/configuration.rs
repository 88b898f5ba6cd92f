//! URLs and configuration fields.
use fencelock::LockConfig;
use serde_json::{Value, json};

/// A builder opens no connection and no file.
fn assert_accepted(config: Value) {
    let builder = serde_json::from_value::<LockConfig>(config.clone()).unwrap().builder();
    assert!(builder.is_ok(), "{config}: {builder:?}");
}

#[test]
fn every_scheme_and_option_is_accepted() {
    for url in [
        "redis://host?lock_delay=30s",
        "redis+sentinel://a/main?lock_delay=30s&replicas=1",
        "redis+cluster://a?lock_delay=30s&prefix={locks}:",
        "postgres://app@a/shop?lock_schema=locks&create_schema=false&pg_env=false",
        "mysql://app:secret@a,b:3307/shop?create_schema=false&check_replication=false&clock_skew=1s",
        "mariadb://a/shop?user=app&password=secret",
        "mysql://app@/shop?socket=/run/mysqld/mysqld.sock",
        "mysql://app@/shop?socketPath=/run/mysqld/mysqld.sock",
        "mysql://app@/shop?unix_socket=/run/mysqld/mysqld.sock",
        "kubernetes://shop",
        "kubernetes://shop?context=prod&kubeconfig=/config&clock_skew=2s",
        "kubernetes://shop?server=http://localhost:8001",
        "s3://shop",
        "s3://key:secret@shop/ci?region=eu-west-1&sse=AES256&clock_skew=2s",
        "s3://shop/ci?endpoint=https://host:9000&path_style=false&sse=aws:kms&sse_kms_key=id",
    ] {
        assert_accepted(json!(url));
    }
}

#[test]
fn the_new_backends_accept_the_common_options() {
    for start in
        ["mysql://app@a/shop?", "kubernetes://shop?server=https://a:6443&", "s3://key@shop?endpoint=https://a&"]
    {
        for options in [
            "ca=/ca.pem&cert=/cert.pem&key=/key.pem&tls_server_name=name",
            "tls_verify=false",
            "op_timeout=2s&connect_timeout=20s",
        ] {
            assert_accepted(json!(format!("{start}password_file=/secret&{options}")));
        }
    }
}

#[test]
fn mysql_accepts_the_options_of_other_drivers() {
    let tls = "ssl-mode=DISABLED ssl-mode=PREFERRED ssl-mode=REQUIRED ssl-mode=VERIFY_IDENTITY \
        ssl-mode=VERIFY_CA&ssl-ca=/ca.pem ssl_mode=required sslmode=verify-full sslMode=trust ssl=true tls=skip-verify \
        sslaccept=strict useSSL=false ssl_ca=/ca.pem sslca=/ca.pem ssl-cert=/cert.pem&ssl-key=/key.pem \
        ssl_cert=/cert.pem&ssl_key=/key.pem sslcert=/cert.pem&sslkey=/key.pem ssl_check_hostname=true \
        ssl_verify_cert=true ssl_verify_identity=true";
    for options in tls.split(' ') {
        assert_accepted(json!(format!("mysql://app@a/shop?{options}")));
    }
    let ignored = "allowPublicKeyRetrieval autocommit autoReconnect characterEncoding charset collation \
        connection_limit connectionLimit connectTimeout encoding interpolateParams loc multipleStatements \
        multiStatements parseTime pool pool_timeout prepared_statements read_timeout readTimeout reconnect \
        rewriteBatchedStatements serverTimezone serverVersion socket_timeout socketTimeout sql_mode \
        statement-cache-capacity time-zone timeout timezone useUnicode write_timeout writeTimeout zeroDateTimeBehavior";
    for option in ignored.split(' ') {
        assert_accepted(json!(format!("mysql://app@a/shop?{option}=1")));
    }
}

#[test]
fn every_requirement_is_accepted() {
    assert_accepted(json!({ "url": "redis://a?lock_delay=30s", "require": "exclusion:restart,exclusion:data-loss" }));
}
