//! Compares the guarantees in the manual with the capabilities that the backends declare.
use std::time::Duration;

use lock_config::unstable::{FAULTS, overview};
use lock_config::{LockConfig, Schemes};
use lock_core::{Fencing, Order, Scope};
use serde_json::json;

use crate::markdown::{read, table};
use crate::reference::backends;

const PAGE: &str = "backends/guarantees.md";

pub(crate) async fn the_table_of_faults_is_the_one_that_lockctl_prints() {
    assert!(read(&format!("docs/{PAGE}")).contains(&format!("| setup | {} |", FAULTS.join(" | "))));
    let mut declared = Vec::new();
    for setup in overview(&Schemes::builtin()).into_iter().filter(|setup| setup.scope != Scope::Process) {
        let star = if setup.is_recommended() { " ★" } else { "" };
        let marks = setup.is_safe.map(|is_safe| if is_safe { "safe" } else { "unsafe" });
        declared.push(format!("{}{star}: {}", setup.label, marks.join(" ")));
    }
    let rows = table(PAGE, "Mutual exclusion", "setup");
    let documented = rows.iter().map(|row| format!("{}: {}", row[0], row[1..=FAULTS.len()].join(" ")));
    assert_eq!(Vec::from_iter(documented), declared);
}

pub(crate) async fn a_setup_meets_the_requirement_of_each_fault_that_is_marked_safe() {
    let requirements = ["exclusion:restart", "exclusion:failover", "exclusion:clock-jump", "exclusion:data-loss"];
    for setup in overview(&Schemes::builtin()) {
        let [restart, failover, _paused_leader, clock_jump, data_loss] = setup.is_safe;
        // Only the server can tell that its standby is asynchronous.
        let failover = failover || setup.url.starts_with("postgres:");
        let delay = setup.has_takeover_delay.then_some("30s");
        for (require, is_safe) in requirements.into_iter().zip([restart, failover, clock_jump, data_loss]) {
            let fields = json!({ "url": setup.url, "takeover_delay": delay, "require": require });
            let config: LockConfig = serde_json::from_value(fields).unwrap();
            assert_eq!(config.builder().is_ok(), is_safe, "{require} on {setup:?}");
        }
    }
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
    for alternative in delayed.capabilities().assumption.split("; or ") {
        assert_states("reference/takeover-delay.md", alternative);
    }
}

fn assert_states(page: &str, assumption: &str) {
    let markdown = read(&format!("docs/{page}")).replace('`', "");
    let text = Vec::from_iter(markdown.split_whitespace()).join(" ");
    assert!(text.contains(assumption), "{page} lacks {assumption:?}");
}
