//! A lock configuration as part of an application's settings, in each format.
use std::collections::HashMap;
use std::time::Duration;

use config::{Config, Environment};
use lock_config::{LockConfig, Schemes};
use lock_core::{Error, ErrorKind, LockClient, LockUrl, MemoryBackend};
use serde::Deserialize;
use serde_json::{Value, json};

const SECRET: &str = "hunter2";

#[derive(Debug, Deserialize)]
struct Settings {
    locks: LockConfig,
}

/// Returns a registry with one scheme, which accepts credentials and hosts like a network backend.
fn schemes() -> Schemes {
    Schemes::empty().with("test", |url: &LockUrl| {
        let mut settings = url.settings();
        let _ = (settings.user(), settings.password_or_file()?, settings.hosts());
        settings.finish()?;
        Ok(MemoryBackend::new())
    })
}

/// Writes `locks` into an application's settings in each format. Returns each format's name and the parsed result.
fn in_each_format(locks: &Value) -> Vec<(&'static str, LockConfig)> {
    // All formats accept the JSON syntax for these values.
    let lines = |between: &str| match locks {
        Value::Object(fields) => fields.iter().map(|(name, value)| format!("  {name}{between}{value}\n")).collect(),
        url => format!("{url}\n"),
    };
    let (toml_head, yaml_head) = if locks.is_object() { ("[locks]\n", "locks:\n") } else { ("locks = ", "locks: ") };
    // An inline table of TOML is JSON with `=` instead of `:`.
    let toml = |text: String| toml::from_str::<Settings>(&text.replace("\":", "\"="));
    let inline = toml(format!("locks = {locks}"));
    let toml = toml(format!("{toml_head}{}", lines(" = ")));
    let yaml = serde_saphyr::from_str::<Settings>(&format!("{yaml_head}{}", lines(": ")));
    let json = serde_json::from_value::<Settings>(json!({ "locks": locks }));
    vec![
        ("TOML", toml.expect("it is TOML").locks),
        ("TOML in one line", inline.expect("it is TOML").locks),
        ("YAML", yaml.expect("it is YAML").locks),
        ("JSON", json.expect("it is JSON").locks),
    ]
}

/// Reads `locks` from environment variables, whose values are all strings.
fn in_environment(locks: &Value) -> LockConfig {
    let text = |value: &Value| match value {
        Value::String(text) => text.clone(),
        Value::Array(list) => list.iter().map(|word| word.as_str().unwrap_or("?")).collect::<Vec<_>>().join(","),
        other => other.to_string(),
    };
    let variables: HashMap<_, _> = match locks {
        Value::Object(fields) => {
            fields.iter().map(|(name, value)| (format!("APP_LOCKS__{}", name.to_uppercase()), text(value))).collect()
        }
        url => HashMap::from([("APP_LOCKS".to_owned(), text(url))]),
    };
    let environment = Environment::with_prefix("APP").prefix_separator("_").separator("__").source(Some(variables));
    let read = Config::builder().add_source(environment).build().expect("the variables are well formed");
    read.try_deserialize::<Settings>().expect("it has locks").locks
}

fn config_error(format: &str, config: &LockConfig) -> Error {
    let error = schemes().builder(config).expect_err(format);
    assert_eq!(error.kind(), ErrorKind::InvalidConfig, "{format}: {error}");
    for shown in [format!("{error:?} {error}"), format!("{config:?}")] {
        assert!(!shown.contains(SECRET), "{format}: {shown}");
    }
    error
}

#[tokio::test]
async fn a_url_or_a_table_of_any_format_leads_to_a_client() {
    let url = json!(format!("test://me:{SECRET}@host"));
    let table = json!({
        "url": url, "ttl": 20, "wait": 0, "op_timeout": "3S", "label": "shipping", "token_offset": 1000,
        "require": ["scope:process", "order:fifo"],
    });
    let mut plain = in_each_format(&url);
    plain.push(("the environment", in_environment(&url)));
    for (format, config) in plain {
        schemes().connect(&config).await.expect(format);
        assert!(!format!("{config:?}").contains(SECRET));
    }
    let mut full = in_each_format(&table);
    full.push(("the environment", in_environment(&table)));
    for (format, config) in full {
        let locks = schemes().connect(&config).await.expect(format);
        let guard = locks.lock("a").acquire().await.unwrap();
        assert_eq!((guard.token().as_u64(), guard.ttl()), (1001, Duration::from_secs(20)), "{format}");
        let error = locks.lock("a").acquire().await.unwrap_err();
        assert_eq!(error.kind(), ErrorKind::Timeout, "{format}: the wait is zero");
        let holder = locks.lock("a").inspect().await.unwrap().unwrap();
        assert_eq!(holder.label.as_deref(), Some("shipping"), "{format}");
    }
}

#[test]
fn what_is_wrong_is_named_with_its_value_and_a_way_out_in_each_format() {
    let url = format!("test://me:{SECRET}@host");
    let long = "x".repeat(257);
    // Each case sets one field of a valid configuration. It lists parts of the expected error, and whether the value is
    // also invalid as a string.
    for (field, value, expected, is_wrong_as_text) in [
        ("url", json!(5), ["invalid url 5", "redis://localhost"], false),
        ("url", json!([url]), ["invalid url (a list)", "redis://localhost"], false),
        ("url", json!({ "password": SECRET }), ["invalid url (a table)", "redis://localhost"], false),
        ("url", json!(null), ["missing field \"url\"", "redis://localhost"], false),
        ("url", json!("localhost"), ["missing scheme", "file:/path"], true),
        ("url", json!(format!("none://me:{SECRET}@host")), ["unknown scheme \"none\"", "expected one of test"], true),
        ("url", json!(format!("test://me:{SECRET}")), ["an invalid port", "a password before '@'"], true),
        ("url", json!(format!("{url}?prefx=a")), ["unknown option \"prefx\"", "expected one of password_file"], true),
        ("ttl", json!(-30), ["invalid ttl -30", "\"30s\""], true),
        ("ttl", json!("5M"), ["ambiguous", "\"5m\""], true),
        ("ttl", json!(["30s"]), ["invalid ttl (a list)", "\"30s\""], false),
        ("ttl", json!("5ms"), ["invalid TTL 5ms", "expected 10ms to"], true),
        ("ttl", json!("2 days"), ["invalid TTL 172800s", "to 86400s"], true),
        ("wait", json!(true), ["invalid wait true", "\"30s\""], true),
        ("wait", json!("soon"), ["invalid wait \"soon\"", "\"30s\""], true),
        ("wait", json!("-1s"), ["invalid wait \"-1s\"", "\"30s\""], true),
        ("op_timeout", json!(-5), ["invalid op_timeout -5", "\"30s\""], true),
        ("op_timeout", json!("0s"), ["invalid op_timeout \"0s\"", "a positive duration"], true),
        ("label", json!(5), ["invalid label 5", "expected a string"], false),
        ("label", json!(long), ["expected at most 256 bytes", "257"], true),
        ("password_file", json!(5), ["invalid password_file 5", "a file path"], false),
        ("password_file", json!([SECRET]), ["invalid password_file (a list)", "a file path"], false),
        ("password_file", json!("/run/secret"), ["a password and password_file", "keep one of them"], true),
        ("token_offset", json!(-1), ["invalid token_offset -1", "from 0 to 9007199254740991"], true),
        ("token_offset", json!(1.5), ["invalid token_offset 1.5", "an integer"], true),
        ("token_offset", json!(1_u64 << 53), ["invalid token_offset 9007199254740992", "to 9007199254740991"], true),
        ("token_offset", json!("many"), ["invalid token_offset \"many\"", "an integer"], true),
        ("token_offset", json!({}), ["invalid token_offset (a table)", "an integer"], false),
        ("namespace", json!(5), ["invalid namespace 5", "a string"], false),
        ("namespace", json!("a/b"), ["invalid namespace \"a/b\"", "letters"], true),
        ("require", json!(5), ["invalid require 5", "\"order:fifo\""], false),
        ("require", json!([5]), ["invalid require entry 5", "\"order:fifo\""], false),
        ("require", json!(["fencing:strong"]), ["invalid requirement \"fencing:strong\"", "fencing:consensus"], true),
        ("require", json!(["scope:network"]), ["but test provides scope:process", "remove the requirement"], true),
        ("tll", json!("30s"), ["unknown field \"tll\"", "expected one of url, namespace, ttl"], true),
        ("password", json!(SECRET), ["unknown field \"password\"", "password_file"], true),
    ] {
        let mut locks = json!({ "url": url });
        locks[field] = value.clone();
        // TOML has no null.
        let mut configs = if value.is_null() {
            vec![("JSON", serde_json::from_value::<Settings>(json!({ "locks": locks })).unwrap().locks)]
        } else {
            in_each_format(&locks)
        };
        if is_wrong_as_text {
            configs.push(("the environment", in_environment(&locks)));
        }
        for (format, config) in configs {
            let error = config_error(format, &config).to_string();
            // Numbers are text in the environment, and so in quotes.
            let plain = error.replace('"', "");
            for part in expected {
                assert!(plain.contains(&part.replace('"', "")), "{format}, {field} = {value}: {error}");
            }
        }
    }
}

#[test]
fn what_is_neither_a_url_nor_a_table_is_refused() {
    for (locks, expected) in [(json!(5), "invalid value 5"), (json!(["test://host"]), "invalid value (a list)")] {
        for (format, config) in in_each_format(&locks) {
            let error = config_error(format, &config).to_string();
            assert!(error.contains(expected) && error.contains("a table with a url field"), "{error}");
        }
    }
    let twice = serde_json::from_str::<LockConfig>(r#"{ "url": "test:", "ttl": "1s", "ttl": "2s" }"#).unwrap();
    assert!(config_error("JSON", &twice).to_string().contains("duplicate field \"ttl\""));
}

/// Each word accepts the backends that its documentation names, and no others.
#[cfg(all(feature = "default", feature = "etcd"))]
#[test]
fn a_requirement_takes_just_the_backends_that_promise_it() {
    let all = ["file", "redis", "redlock", "etcd", "zookeeper", "postgres", "mysql", "kubernetes", "s3", "memory"];
    let schemes = Schemes::builtin();
    for (word, takes) in [
        ("scope:process", &all[..]),
        ("scope:host", &["file", "redis", "redlock", "etcd", "zookeeper", "postgres", "mysql", "kubernetes", "s3"]),
        ("scope:network", &["redis", "redlock", "etcd", "zookeeper", "postgres", "mysql", "kubernetes", "s3"]),
        ("fencing:best-effort", &all),
        ("fencing:process", &all),
        ("fencing:clock-assisted", &["redis", "postgres", "mysql", "s3"]),
        ("fencing:durable-clock-assisted", &["postgres", "mysql", "s3"]),
        ("fencing:durable", &["file", "etcd", "zookeeper", "postgres", "mysql", "kubernetes", "s3"]),
        ("fencing:quorum", &["redlock", "etcd", "zookeeper", "kubernetes"]),
        ("fencing:consensus", &["etcd", "zookeeper", "kubernetes"]),
        ("order:none", &all),
        ("order:fifo", &["etcd", "zookeeper", "postgres", "memory"]),
        ("mode:exclusive", &all),
        ("mode:shared", &all),
        ("exclusion:best-effort", &all),
        ("exclusion:restart", &["file", "etcd", "zookeeper", "postgres", "mysql", "kubernetes", "s3"]),
        ("exclusion:failover", &["file", "etcd", "zookeeper", "postgres", "kubernetes", "memory"]),
        ("exclusion:clock-jump", &["file", "etcd", "zookeeper", "memory"]),
        ("exclusion:data-loss", &[]),
        (
            "fencing:restart",
            &["file", "redis", "redlock", "etcd", "zookeeper", "postgres", "mysql", "kubernetes", "s3"],
        ),
    ] {
        let takes_it = |name: &&str| {
            let scheme = schemes.iter().find(|scheme| scheme.name() == *name).unwrap();
            let config = json!({ "url": scheme.example(), "require": [word] });
            schemes.builder(serde_json::from_value::<LockConfig>(config).unwrap()).is_ok()
        };
        assert_eq!(all.iter().copied().filter(|name| takes_it(name)).collect::<Vec<_>>(), takes, "{word}");
    }
    let config = json!({ "url": "redlock://a,b,c", "require": "fencing:durable" });
    let error = schemes.builder(serde_json::from_value::<LockConfig>(config).unwrap()).unwrap_err().to_string();
    assert!(error.contains("redlock provides fencing:quorum"), "{error}");
    assert!(error.contains("use etcd, zookeeper, postgres, mysql, kubernetes, s3, or remove"), "{error}");
}

#[cfg(feature = "redis")]
#[test]
fn a_lock_delay_can_be_required() {
    for word in ["exclusion:restart", "exclusion:data-loss"] {
        let builder =
            |url| serde_json::from_value::<LockConfig>(json!({ "url": url, "require": word })).unwrap().builder();
        let capabilities = builder("redis://host?lock_delay=1m").unwrap().capabilities();
        assert_eq!((capabilities.has_lock_delay, capabilities.ttl_max.as_secs()), (true, 60));
        let error = builder("redis://host").unwrap_err().to_string();
        assert!(error.contains("can produce two concurrent holders; use "), "{error}");
        assert!(error.contains(" redis with lock_delay, "), "{error}");
        let evicting = builder("redis://host?lock_delay=1m&eviction=allowed");
        assert_eq!(evicting.is_err_and(|error| error.to_string().contains("eviction=allowed")), word.ends_with("loss"));
    }
}

#[tokio::test]
async fn it_connects_by_the_schemes_of_this_crate() {
    let config = LockConfig::from("memory:");
    let locks: LockClient = config.connect().await.unwrap();
    locks.lock("configured").acquire().await.unwrap().release().await.unwrap();
    assert!(LockConfig::from("none:").builder().unwrap_err().to_string().contains("unknown scheme \"none\""));
}

#[test]
fn a_program_keeps_its_own_backend_for_a_scheme_that_is_now_built_in() {
    let build = |_: &lock_core::LockUrl| Ok(lock_core::MemoryBackend::new());
    let with_aliases =
        lock_config::Scheme::new("pg", build).with_aliases(["postgres", "postgresql", "mariadb", "kubernetes", "s3"]);
    for (schemes, url) in [
        (Schemes::builtin().with("postgres", build), "postgres:"),
        (Schemes::builtin().with("postgresql", build), "postgresql:"),
        (Schemes::builtin().with("kubernetes", build), "kubernetes:"),
        (Schemes::builtin().with_scheme(with_aliases.clone()), "kubernetes:"),
        (Schemes::builtin().with("mysql", build), "mysql:"),
        (Schemes::builtin().with("mariadb", build), "mariadb:"),
        (Schemes::builtin().with_scheme(with_aliases.clone()), "mariadb:"),
        (Schemes::builtin().with("s3", build), "s3:"),
        (Schemes::builtin().with_scheme(with_aliases.clone()), "s3:"),
        (Schemes::builtin().with_scheme(with_aliases.clone()), "postgres:"),
        (Schemes::builtin().with_scheme(with_aliases), "postgresql:"),
    ] {
        assert_eq!(schemes.builder(url).unwrap().capabilities().scope, lock_core::Scope::Process, "{url}");
    }
    let schemes = Schemes::builtin().with("postgres", build);
    assert_eq!(schemes.iter().find(|scheme| scheme.name() == "postgres").unwrap().example(), "postgres:");
}

#[test]
fn code_can_set_every_field() {
    let table = json!({
        "url": "test://me@old", "namespace": "shop", "ttl": 20, "wait": 0, "takeover_delay": 7, "op_timeout": 3,
        "connect_timeout": 4, "label": "shipping", "password_file": "/run/a&b c", "token_offset": 1000,
        "require": ["scope:process", "order:fifo"], "migrate_to": "test://new",
    });
    let in_code = LockConfig::from("test://me@old")
        .with_namespace("shop")
        .with_ttl(Duration::from_secs(20))
        .with_wait(Duration::ZERO)
        .with_takeover_delay(Duration::from_secs(7))
        .with_op_timeout(Duration::from_secs(3))
        .with_connect_timeout(Duration::from_secs(4))
        .with_label("shipping")
        .with_password_file("/run/a&b c")
        .with_token_offset(1000)
        .with_require(["scope:process"])
        .with_require(["order:fifo"])
        .with_migrate_to("test://new");
    assert_eq!(format!("{in_code:?}"), format!("{:?}", LockConfig::deserialize(&table).unwrap()));

    // The error for an unknown field lists all fields, so a new field without a setter fails this test.
    let error = config_error("JSON", &LockConfig::deserialize(json!({ "url": "test:", "other": 1 })).unwrap());
    let message = error.to_string();
    let (_, fields) = message.split_once("expected one of ").unwrap();
    assert!(fields.split(", ").all(|field| !table[field].is_null()), "{fields}");
}

#[test]
fn an_invalid_value_from_code_is_reported_like_one_from_a_file() {
    let config = || LockConfig::from(format!("test://me:{SECRET}@host").as_str());
    for (config, expected) in [
        (config().with_namespace("a/b"), "invalid namespace"),
        (config().with_ttl(Duration::ZERO), "invalid TTL"),
        (config().with_op_timeout(Duration::ZERO), "op_timeout"),
        (config().with_connect_timeout(Duration::ZERO), "connect_timeout"),
        (config().with_label("x".repeat(257)), "at most 256 bytes"),
        (config().with_password_file("/run/secret"), "keep one of them"),
        (config().with_token_offset(u64::MAX), "invalid token_offset"),
        (config().with_require(["order:fire"]).with_label("a later call keeps the error"), "order:fire"),
        (config().with_require(["scope:network"]), "scope:network"),
        (config().with_migrate_to(format!("nowhere://:{SECRET}@host")), "unknown scheme"),
    ] {
        let error = config_error(expected, &config);
        assert!(error.to_string().contains(expected), "{expected}: {error}");
    }
}
