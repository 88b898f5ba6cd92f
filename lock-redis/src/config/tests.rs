//! The setters for TLS and authentication, with each kind of endpoint.
use lock_core::{Backend, ErrorKind};

use super::*;
use crate::RedisBackend;

fn parse(url: &str) -> RedisConfig {
    RedisConfig::from_url(&url.parse().unwrap()).unwrap()
}

fn password(text: &str) -> Password {
    Password::Given(Secret::new(text))
}

#[test]
fn with_tls_enables_tls_or_replaces_its_settings_in_every_topology() {
    for rest in ["://a", "+sentinel://a/main", "+cluster://a"] {
        for url in [format!("redis{rest}"), format!("rediss{rest}?tls_verify=false")] {
            let config = parse(&url).with_tls(Tls::new().with_ca("/ca"));
            let tls = config.tls().expect(&url);
            assert_eq!(tls.ca(), Some("/ca".as_ref()), "{url}");
            assert!(tls.verifies_server(), "{url}");
            assert_eq!(config.conflict(), None, "{url}");
        }
    }
}

#[tokio::test]
async fn tls_on_a_unix_socket_is_an_invalid_configuration() {
    let directory = tempfile::tempdir().unwrap();
    let config = RedisConfig::at_socket(directory.path().join("redis.sock")).with_tls(Tls::new());
    let error = RedisBackend::new(config).inspect(&"a".parse().unwrap()).await.unwrap_err();
    assert_eq!(error.kind(), ErrorKind::InvalidConfig);
    assert!(error.to_string().contains(TLS_NEEDS_TCP), "{error}");
}

#[test]
fn with_login_replaces_the_credentials_of_the_url() {
    let config = parse("redis://old@a?password_file=/old").with_login("ann", password("s3cret"));
    assert!(!format!("{config:?}").contains("s3cret"), "{config:?}");
    assert_eq!(config.user, Some(Secret::new("ann")));
    assert_eq!(config.password.unwrap().read().unwrap().expose(), "s3cret");
}

#[test]
fn the_sentinels_keep_their_own_login() {
    let sentinels = SentinelConfig::new([("a", 1)], "main").with_user("old").with_login("watcher", password("s3cret1"));
    let config = RedisConfig::via_sentinel(sentinels).with_login("ann", password("s3cret2"));
    assert!(!format!("{config:?}").contains("s3cret"), "{config:?}");
    let Endpoint::Sentinel(sentinels) = config.endpoint else { panic!("the endpoint has changed") };
    assert_eq!(sentinels.user, Some(Secret::new("watcher")));
    assert_eq!(sentinels.password.unwrap().read().unwrap().expose(), "s3cret1");
}
