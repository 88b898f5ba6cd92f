//! `connect_blocking` and `FromStr`.
use lock_config::{LockConfig, connect_blocking};
use lock_core::ErrorKind;

#[test]
fn a_parsed_url_connects_without_a_runtime() {
    let locks = "memory:".parse::<LockConfig>().unwrap().connect_blocking().unwrap();
    assert!(locks.lock("parsed").run_blocking(|lease| lease.is_held()).unwrap());
}

#[test]
fn parsing_reports_a_syntax_error_without_the_password() {
    let error = "redis://:hunter2@host:port".parse::<LockConfig>().unwrap_err();
    assert_eq!(error.kind(), ErrorKind::InvalidConfig);
    assert!(!format!("{error:?}").contains("hunter2"), "{error:?}");
}

#[tokio::test]
async fn connect_blocking_works_in_spawn_blocking_and_not_in_async_code() {
    assert_eq!(connect_blocking("memory:").unwrap_err().kind(), ErrorKind::Unsupported);
    let locks = tokio::task::spawn_blocking(|| connect_blocking("memory:")).await.unwrap().unwrap();
    assert!(locks.lock("spawned").await.unwrap().is_held());
}
