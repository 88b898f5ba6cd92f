//! Compares the guarantees in the manual with the capabilities that the backends declare.
use std::collections::BTreeSet;
use std::time::Duration;

use lock_config::{LockConfig, Schemes};
use lock_core::{Fencing, Order};
use serde_json::json;

use crate::markdown::{read, table};
use crate::reference::backends;

const PAGE: &str = "backends/guarantees.md";

pub(crate) async fn each_fault_is_marked_as_its_requirement_is_met() {
    let requirements = ["exclusion:restart", "exclusion:failover", "exclusion:clock-jump", "exclusion:data-loss"];
    assert!(read(&format!("docs/{PAGE}")).contains("| setup | URL | restart | failover | clock jump | data loss |"));
    let mut schemes = BTreeSet::new();
    for row in table(PAGE, "Mutual exclusion", "setup") {
        let [_setup, url, restart, failover, clock_jump, data_loss, _conditions] = row.try_into().unwrap();
        Schemes::builtin().builder(url.as_str()).unwrap();
        for (require, mark) in requirements.into_iter().zip([restart, failover, clock_jump, data_loss]) {
            let config: LockConfig = serde_json::from_value(json!({ "url": url, "require": require })).unwrap();
            let declared = if config.builder().is_ok() { "safe" } else { "unsafe" };
            assert_eq!(mark, declared, "{require} on {url}");
        }
        schemes.insert(url.split([':', '+']).next().unwrap().to_owned());
    }
    assert_eq!(schemes, backends().iter().map(|scheme| scheme.name().to_owned()).collect());
}

pub(crate) async fn tokens_order_and_waits_are_the_declared_ones() {
    let rows = table(PAGE, "Tokens, order and recovery", "backend");
    assert_eq!(rows.len(), backends().len());
    for scheme in backends() {
        let name = scheme.name();
        let declared = scheme.capabilities().unwrap();
        let tokens = match declared.fencing {
            Fencing::Durable => "restarts",
            Fencing::ClockAssisted => "restarts and data loss, unless the server's clock is behind",
            Fencing::DurableClockAssisted => "restarts; data loss, unless the server's clock is behind",
            Fencing::Quorum => "the failure or restart of a minority",
            Fencing::Consensus => "any failure that the replicated log survives",
            other => panic!("{name}: {other}"),
        };
        // A queue that gives no guarantee is declared as no order.
        let order = if declared.order == Order::Fifo { "FIFO" } else { "best effort" };
        let wait = format!("{} s", declared.longest_life(Duration::from_secs(30)).as_millis() as f64 / 1000.0);
        let row = [name, tokens, order, &wait];
        assert!(rows.iter().any(|documented| documented[..row.len()] == row), "{PAGE} lacks {row:?}");
    }
}

pub(crate) async fn each_backends_page_states_its_declared_assumption() {
    for scheme in backends() {
        let assumption = format!("Mutual exclusion holds as long as {}.", scheme.capabilities().unwrap().assumption);
        assert_states(&format!("backends/{}.md", scheme.name()), &assumption);
    }
    for (url, page) in [
        ("redis://host?proxy=true", "redis"),
        ("redis://host?replicas=1", "redis-sentinel"),
        ("redis+sentinel://host/main", "redis-sentinel"),
        ("redis+sentinel://host/main?replicas=1", "redis-sentinel"),
        ("redis+cluster://host", "redis-cluster"),
        ("redis+cluster://host?replicas=1", "redis-cluster"),
        ("redis://host?lock_delay=30s", "redis-lock-delay"),
        ("redis+sentinel://host/main?lock_delay=30s", "redis-lock-delay"),
        ("redis+cluster://host?lock_delay=30s&prefix={a}", "redis-lock-delay"),
    ] {
        let assumption = Schemes::builtin().builder(url).unwrap().capabilities().assumption;
        assert_states(&format!("backends/{page}.md"), assumption);
    }
    let delayed = Schemes::builtin().builder("redis://host").unwrap().takeover_delay(Duration::from_secs(30)).unwrap();
    assert_states("reference/takeover-delay.md", delayed.capabilities().assumption);
}

fn assert_states(page: &str, assumption: &str) {
    let markdown = read(&format!("docs/{page}")).replace('`', "");
    let text = Vec::from_iter(markdown.split_whitespace()).join(" ");
    assert!(text.contains(assumption), "{page} lacks {assumption:?}");
}
