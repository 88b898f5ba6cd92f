//! Which backend a URL selects.
use lock_config::{Scheme, Schemes, connect};
use lock_core::{ErrorKind, LockUrl, MemoryBackend, Result, Scope};

fn isolated(url: &LockUrl) -> Result<MemoryBackend> {
    url.settings().finish()?;
    Ok(MemoryBackend::new())
}

fn names(schemes: &Schemes) -> Vec<&str> {
    schemes.iter().map(Scheme::name).collect()
}

#[test]
fn each_other_backend_refuses_lock_delay_with_its_own_advice() {
    let schemes = Schemes::builtin();
    for scheme in schemes.iter().filter(|scheme| scheme.name() != "redis") {
        let error = schemes.builder(&format!("{}?lock_delay=30s", scheme.example())).unwrap_err();
        assert_eq!(error.kind(), ErrorKind::InvalidConfig);
        let message = error.to_string().to_lowercase();
        let advice = message.split_once("only the redis backend has lock_delay; ").map(|(_, advice)| advice);
        assert!(advice.is_some_and(|advice| advice.contains(scheme.name())), "{error}");
    }
}

#[tokio::test]
async fn clients_of_one_memory_url_exclude_each_other() {
    let one = connect("memory:").await.unwrap();
    let two = connect("memory:").await.unwrap();
    let name = format!("test/{}", lock_core::OwnerId::random());
    let guard = one.lock(&name).acquire().await.unwrap();
    assert!(two.lock(&name).try_acquire().await.unwrap().is_none());
    guard.release().await.unwrap();
    assert!(two.lock(&name).try_acquire().await.unwrap().unwrap().token() > guard.token());
}

#[tokio::test]
async fn named_and_private_memory_stores_are_separate() {
    let urls = ["memory:", "memory:/a", "memory:/A", "memory:?private=true", "memory:?private=true"];
    let mut guards = Vec::new();
    for url in urls {
        guards.push(connect(url).await.unwrap().lock("separate").try_acquire().await.unwrap().expect(url));
    }
    for url in ["memory:?private=false", "memory:/a", "memory:///A"] {
        assert!(connect(url).await.unwrap().lock("separate").try_acquire().await.unwrap().is_none(), "{url}");
    }
}

#[tokio::test]
async fn a_named_memory_store_outlives_its_clients() {
    let token = async || connect("memory:/tokens").await?.lock("a").run(async |lease| lease.token().as_u64()).await;
    assert_eq!([token().await.unwrap(), token().await.unwrap()], [1, 2]);
}

#[test]
fn an_invalid_memory_url_is_refused_with_the_valid_forms() {
    for url in ["memory://name", "memory:/", "memory:/name?private=true"] {
        let error = Schemes::builtin().builder(url).unwrap_err().to_string();
        assert_eq!(error, "invalid memory URL: expected memory:, memory:/NAME or memory:?private=true");
    }
}

#[tokio::test]
async fn connecting_may_be_spawned() {
    tokio::spawn(connect("memory:")).await.unwrap().unwrap();
}

#[tokio::test]
async fn the_error_for_an_unknown_scheme_lists_the_known_ones_and_no_password() {
    let schemes = Schemes::empty().with("one", isolated).with("two", isolated);
    let error = schemes.connect("three://me:hunter2@h").await.unwrap_err();
    assert_eq!(error.kind(), ErrorKind::InvalidConfig);
    assert_eq!(error.to_string(), "invalid lock URL: unknown scheme \"three\": expected one of one, two");
}

#[test]
fn a_url_that_is_none_is_refused_before_any_scheme_is_looked_for() {
    let error = Schemes::builtin().builder("/var/lib").unwrap_err();
    assert_eq!(error.kind(), ErrorKind::InvalidConfig);
    assert!(error.to_string().contains("missing scheme"), "{error}");
}

#[test]
fn schemes_keep_their_order_and_a_later_one_takes_the_place_of_an_earlier_one() {
    let schemes = Schemes::empty().with("one", isolated).with("two", isolated);
    let schemes = schemes.with_scheme(Scheme::new("ONE", isolated).with_about("another"));
    assert_eq!(names(&schemes), ["one", "two"]);
    assert_eq!(schemes.iter().next().unwrap().about(), "another");
    assert!(schemes.builder("One:").is_ok());
}

#[test]
fn a_scheme_with_another_backend_keeps_its_aliases_and_description() {
    let replaced = |_: &LockUrl| -> Result<MemoryBackend> { panic!("another one has taken its place") };
    let scheme = Scheme::new("one", replaced).with_aliases(["first"]).with_about("the first").with_example("one:");
    let schemes = Schemes::empty().with_scheme(scheme).with("one", isolated);
    assert!(schemes.builder("first:").is_ok());
    let scheme = schemes.iter().next().unwrap();
    assert_eq!((scheme.about(), scheme.example()), ("the first", "one:"));
}

#[test]
fn every_builtin_scheme_says_what_it_is_and_what_it_promises() {
    let schemes = Schemes::builtin();
    for scheme in schemes.iter() {
        assert!(!scheme.about().is_empty(), "{}", scheme.name());
        assert!(!scheme.capabilities().unwrap().assumption.is_empty(), "{}", scheme.name());
        let example: LockUrl = scheme.example().parse().unwrap();
        assert_eq!(example.scheme(), scheme.name());
    }
    assert_eq!(names(&schemes).last(), Some(&"memory"));
}

#[test]
fn the_promises_of_a_scheme_are_those_of_its_example() {
    let build = |url: &LockUrl| {
        let mut settings = url.settings();
        settings.hosts().first().expect("the example has a host");
        settings.finish()?;
        Ok(MemoryBackend::new())
    };
    let scheme = Scheme::new("hosted", build).with_example("hosted://localhost");
    assert_eq!(scheme.capabilities().unwrap().scope, Scope::Process);
    let scheme = Scheme::new("plain", isolated).with_example("plain://localhost");
    assert_eq!(scheme.capabilities().unwrap_err().kind(), ErrorKind::InvalidConfig);
}

#[test]
fn what_a_backend_does_not_take_is_refused() {
    let error = Schemes::empty().with("isolated", isolated).builder("isolated:/path").unwrap_err();
    assert_eq!(error.to_string(), "invalid isolated URL: this backend does not accept a path (got \"/path\")");
}

#[cfg(not(any(feature = "file", feature = "redis-base", feature = "redlock-base")))]
#[test]
fn a_scheme_whose_feature_is_off_is_named_with_the_feature() {
    for (url, feature) in [("file:", "file"), ("rediss://host", "redis"), ("redlocks://a,b,c", "redlock")] {
        let error = Schemes::builtin().builder(url).unwrap_err();
        assert!(error.to_string().contains(&format!("enable the Cargo feature {feature:?}")), "{error}");
    }
}

#[test]
fn an_alias_leads_to_the_same_backend_and_is_no_scheme_of_its_own() {
    let schemes = Schemes::empty().with_scheme(Scheme::new("one", isolated).with_aliases(["ones", "ONE+unix"]));
    for url in ["one:", "ones:", "one+unix:"] {
        assert!(schemes.builder(url).is_ok(), "{url}");
    }
    assert_eq!(names(&schemes), ["one"]);
    let error = schemes.builder("two:").unwrap_err();
    assert!(error.to_string().ends_with("expected one of one, ones, one+unix"), "{error}");
    // A scheme with exactly this name comes first.
    let refuse = |_: &LockUrl| Err::<MemoryBackend, _>(lock_core::Error::new(ErrorKind::Denied, "another"));
    assert_eq!(schemes.with("ones", refuse).builder("ones:").unwrap_err().kind(), ErrorKind::Denied);
}

#[cfg(feature = "redis")]
#[tokio::test]
async fn every_redis_url_leads_to_the_redis_backend() {
    for url in ["redis://127.0.0.1:1", "rediss://127.0.0.1:1", "redis+unix:///no/such.sock"] {
        let error = connect(url).await.unwrap_err();
        assert_eq!(error.kind(), ErrorKind::Unavailable, "{error}");
        assert!(error.to_string().contains("connecting to redis at"), "{error}");
    }
}

#[cfg(feature = "redlock")]
#[tokio::test]
async fn every_redlock_url_leads_to_the_redlock_backend() {
    for url in ["redlock://127.0.0.1:1,127.0.0.1:2,127.0.0.1:3", "redlocks://127.0.0.1:1,127.0.0.1:2,127.0.0.1:3"] {
        let error = connect(url).await.unwrap_err();
        assert_eq!(error.kind(), ErrorKind::Unavailable, "{error}");
        assert!(error.to_string().contains("connecting to redis at 127.0.0.1:1"), "{error}");
    }
}

#[cfg(feature = "file")]
mod file {
    use std::fs::Permissions;
    use std::os::unix::fs::PermissionsExt as _;

    use super::*;

    #[tokio::test]
    async fn clients_of_one_directory_exclude_each_other() {
        let directory = tempfile::tempdir().unwrap();
        let url = format!("file:{}", directory.path().display());
        let one = connect(&url).await.unwrap();
        let two = connect(&url).await.unwrap();
        let guard = one.lock("name").acquire().await.unwrap();
        assert!(two.lock("name").try_acquire().await.unwrap().is_none());
        guard.release().await.unwrap();
        assert!(two.lock("name").try_acquire().await.unwrap().unwrap().token() > guard.token());
    }

    #[tokio::test]
    async fn a_directory_that_everybody_may_write_is_refused_on_connecting() {
        let directory = tempfile::tempdir().unwrap();
        std::fs::set_permissions(&directory, Permissions::from_mode(0o777)).unwrap();
        let error = connect(&format!("file:{}", directory.path().display())).await.unwrap_err();
        assert_eq!(error.kind(), ErrorKind::Denied);
        assert!(error.to_string().contains("is writable by other users"), "{error}");
    }

    #[test]
    fn a_host_or_a_misspelt_option_is_refused() {
        for (url, expected) in
            [("file://server/x", "does not accept a host"), ("file:/x?no_such=1", "unknown option \"no_such\"")]
        {
            let error = Schemes::builtin().builder(url).unwrap_err();
            assert_eq!(error.kind(), ErrorKind::InvalidConfig);
            assert!(error.to_string().contains(expected), "{error}");
        }
    }
}

#[test]
fn an_added_scheme_keeps_an_alias_that_became_built_in() {
    let own = Scheme::new("own", |_| Ok(MemoryBackend::new())).with_aliases([
        "valkey",
        "zk",
        "redis+sentinel",
        "redis+cluster",
    ]);
    let schemes = Schemes::builtin().with_scheme(own);
    for url in ["valkey://host", "zk://host", "redis+sentinel://host/main", "redis+cluster://host"] {
        assert_eq!(schemes.builder(url).unwrap().capabilities().scope, lock_core::Scope::Process, "{url}");
    }
}

#[test]
fn a_lone_user_is_shown_only_if_it_is_a_plain_sql_role() {
    for (text, shown) in [
        ("postgres://app_1@h", "postgres://app_1@h"),
        ("mariadb://5f4dcc3b5aa7@h", "mariadb://***@h"),
        ("postgres://app%3Apw@h", "postgres://***@h"),
        ("redis://app@h", "redis://***@h"),
    ] {
        let url = lock_config::LockConfig::from(text).url().unwrap().clone();
        assert_eq!(url.to_string(), shown);
        assert_eq!(url, text.parse().unwrap());
    }
}
