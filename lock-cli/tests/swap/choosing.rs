//! `lockctl backends`, and the errors that help to rewrite a URL.
use std::fs;

use lock_config::{LockConfig, unstable};
use serde_json::json;

use crate::support::shell::Shell;
use crate::support::{Locks, done};

pub(super) async fn urls_can_be_compared() {
    let safer = "redis+sentinel://:hunter2@a,b,c/main?replicas=2&lock_delay=1m";
    let shell = Shell::new();
    let text = shell.expect(r#"lockctl backends --compare redis "$1""#, safer, 0, "TTL range").await;
    let words = Vec::from_iter(text.split_whitespace()).join(" ");
    assert!(words.contains("data loss redis unsafe unsafe unsafe unsafe unsafe redis+sentinel://"), "{text}");
    assert!(
        words.contains("lock_delay=1m SAFE SAFE SAFE unsafe SAFE What SAFE needs second replicas= counts"),
        "{text}"
    );
    assert!(!text.contains("hunter2") && !text.contains("None."), "{text}");
    shell.expect("lockctl backends --compare redis redis://a?replicas=x", "", 78, "option \"replicas\"").await;
    let text = shell.expect("lockctl backends --compare postgres mysql", "", 0, "Waiter order").await;
    assert!(!text.contains("At most"), "{text}");
    let words = Vec::from_iter(text.split_whitespace()).join(" ");
    assert!(words.contains("postgres SAFE unsafe unsafe unsafe unsafe + synchronous standby SAFE SAFE SAFE"), "{text}");
}

pub(super) async fn every_suggestion_is_a_configuration() {
    let locks = Locks::new();
    let require = "exclusion:restart, exclusion:failover,exclusion:clock-jump";
    let text = done(&mut locks.lockctl(&["backends", "--require", require])).await.stdout;
    let setups = locks.json(&["backends", "--json", "--require", require]).await;
    let suggestions = Vec::from_iter(text.split("\n\n").skip(1));
    assert_eq!(suggestions.len(), setups.as_array().unwrap().len(), "{text}");
    for (suggestion, setup) in suggestions.into_iter().zip(setups.as_array().unwrap()) {
        let file = unstable::env::parse_file("locks.toml", suggestion).unwrap();
        assert_eq!(file.warnings, [""; 0]);
        let config: LockConfig = serde_json::from_value(file.config).unwrap();
        let client = config.builder().unwrap().capabilities();
        assert_eq!(client.takeover_delay().is_some(), setup["needs_takeover_delay"] == true, "{suggestion}");
        assert!(client.is_clock_jump_safe && unstable::has_requirements(&config), "{suggestion}");
    }
    assert!(text.contains("# file, for one host only\n") && text.contains("; appendfsync always;"), "{text}");
}

pub(super) async fn every_listed_setup_meets_the_requirements() {
    let locks = Locks::new();
    for (require, expected) in [
        ("scope:network,exclusion:clock-jump", &["etcd", "zookeeper"][..]),
        (
            "exclusion:failover,exclusion:data-loss",
            &["redis with Sentinel, replicas and lock_delay", "redis cluster with replicas and lock_delay"],
        ),
        ("order:fifo,fencing:restart,exclusion:failover", &["etcd", "zookeeper", "postgres"]),
    ] {
        let setups = locks.json(&["backends", "--json", "--require", require]).await;
        let setups = setups.as_array().unwrap();
        let plain = setups.iter().take_while(|setup| setup["needs_takeover_delay"] == false);
        assert_eq!(Vec::from_iter(plain.map(|setup| setup["setup"].as_str().unwrap())), expected);
        assert_eq!(setups.len() > expected.len(), require.contains("clock-jump"));
        for setup in setups {
            let delay = if setup["needs_takeover_delay"] == true { Some("30s") } else { None };
            let config = json!({ "url": setup["url"], "require": require, "takeover_delay": delay });
            serde_json::from_value::<LockConfig>(config).unwrap().builder().unwrap();
        }
    }
    let shell = Shell::new();
    let postgres = "# postgres\n# needs: fsync=on\n[locks]\nurl = \"postgres://localhost/database\"\n";
    shell.expect("lockctl backends --require exclusion:restart", "", 0, postgres).await;
    shell.expect("lockctl backends --require order:fifo --require exclusion:data-loss", "", 1, "no setup meets").await;
    shell.expect("lockctl backends --require exclusion:fire", "", 64, "exclusion:failover").await;
}

pub(super) async fn order_and_ttl_limits_are_those_of_the_manual() {
    let directory = concat!(env!("CARGO_MANIFEST_DIR"), "/../docs/backends");
    let page = |name: &str| fs::read_to_string(format!("{directory}/{name}.md")).unwrap();
    let table = done(&mut Locks::new().lockctl(&["backends", "--details"])).await.stdout;
    let (table, _legend) = table.split_once("What the values mean").unwrap();
    let row = |title: &str| {
        let cells = table.lines().filter_map(|line| line.strip_prefix(title)).flat_map(|line| line.split("  "));
        Vec::from_iter(cells.map(str::trim).filter(|cell| !cell.is_empty()))
    };
    let guarantees = page("guarantees");
    let (_, orders) = guarantees.split_once("## Tokens, order and recovery").unwrap();
    let backends = row("scheme").into_iter().zip(row("order")).zip(row("minimum TTL")).zip(row("maximum TTL"));
    for (((scheme, order), min), max) in backends {
        if scheme == "memory" {
            continue;
        }
        let documented = orders.lines().find(|line| line.starts_with(&format!("| [{scheme}]"))).unwrap();
        assert!(documented.to_lowercase().contains(&format!("| {order} |")), "{scheme} has {order}: {documented}");
        let backend_page = page(scheme);
        let (_, limits) = backend_page.rsplit_once("## Limits").unwrap();
        let limits = limits.replace([' ', '\n'], "");
        let max = match max {
            "1day" => "24h",
            "1m" => "60s",
            reduced => reduced.strip_prefix("1day (").unwrap().split(' ').next().unwrap(),
        };
        assert!(limits.contains(min) && limits.contains(max), "the limits of {scheme} lack {min} or {max}");
    }
}

pub(super) async fn an_option_of_another_backend_gets_its_equivalent() {
    let shell = Shell::new();
    for (url, equivalent) in [
        ("file:/locks?prefix=a", "the equivalent is the path; for new locks, the configuration's field namespace"),
        ("redis://127.0.0.1:1?lock_schema=a", "the equivalent is prefix=;"),
        ("redis://127.0.0.1:1/staging", "for a key prefix, use prefix="),
        ("etcd://127.0.0.1:1?namespace=a", "the configuration's field namespace"),
        ("zookeeper://127.0.0.1:1?prefix=a", "the equivalent is the path;"),
        ("postgres://127.0.0.1:1/d?prefix=a", "the equivalent is lock_schema=;"),
        ("mysql://127.0.0.1:1/d?prefix=a", "the equivalent is a separate database;"),
        ("kubernetes://a?server=https://127.0.0.1:1&prefix=a", "the equivalent is the NAMESPACE"),
        ("s3://b?endpoint=http://127.0.0.1:1&prefix=a", "the equivalent is the path;"),
        ("postgres://127.0.0.1:1/d?ssl-mode=required", "the equivalent is sslmode="),
        ("redis://127.0.0.1:1?sslmode=require", "a scheme selects TLS"),
        ("etcds://127.0.0.1:1?sslrootcert=/ca", "the equivalent is ca="),
        ("etcd://127.0.0.1:1?sslrootcert=/ca", "the equivalent is ca=, which requires a scheme with TLS"),
        ("redis://127.0.0.1:1?dbname=1", "the equivalent is db="),
    ] {
        shell.acquire(url, 78, equivalent).await;
    }
}

pub(super) async fn a_field_in_a_url_is_named_as_a_field() {
    let shell = Shell::new();
    for url in [
        "file:/locks?",
        "redis://127.0.0.1:1?",
        "redlock://127.0.0.1:1,127.0.0.1:2,127.0.0.1:3?",
        "etcd://127.0.0.1:1?",
        "zookeeper://127.0.0.1:1?",
        "postgres://127.0.0.1:1/d?",
        "mysql://127.0.0.1:1/d?",
        "kubernetes://a?server=https://127.0.0.1:1&",
        "s3://b?endpoint=http://127.0.0.1:1&",
    ] {
        for field in ["takeover_delay", "ttl", "wait", "label", "token_offset", "require", "migrate_to"] {
            shell.acquire(&format!("{url}{field}=1"), 78, &format!("{field} is a field of the configuration")).await;
        }
    }
}

pub(super) async fn a_refusal_recommends_no_backend_with_a_smaller_scope() {
    let shell = Shell::new();
    for (url, required, too_small) in [
        ("redis://127.0.0.1:1", "exclusion:clock-jump", &["memory", "file"][..]),
        ("file:/locks", "order:fifo", &["memory"]),
    ] {
        shell.write("c.json", json!({ "url": url, "require": required }).to_string());
        let refusal = shell.expect("lockctl run --config c.json job true", "", 78, "etcd").await;
        let (_, advice) = refusal.split_once("is required").unwrap();
        let advice = advice.rsplit("; ").next().unwrap();
        assert!(advice.contains("etcd") && !too_small.iter().any(|scheme| advice.contains(scheme)), "{refusal}");
    }
}
