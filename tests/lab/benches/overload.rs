//! One busy client with default settings, under overload and after outages. It fails if a backend misses a limit.
//!
//! `cargo bench -p lock-lab --bench overload [SCHEME...] [capacity|overload|stall|refusal...]`
#![allow(clippy::unwrap_used, reason = "a benchmark that fails")]

mod arrivals;
mod entry;

use std::env;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::try_join_all;
use lock_config::LockConfig;
use lock_lab::{Direction, Flow, Relay};
use lock_matrix::{Deployment, Kind, Options};
use tokio::runtime::Runtime;
use tokio::time::sleep;

use crate::arrivals::Orders;

const ROUND_TRIP: Duration = Duration::from_millis(70);
const PHASES: [&str; 4] = ["capacity", "overload", "stall", "refusal"];
const HELD_LOCKS: usize = 100;

fn main() {
    entry::run(|| assert!(Runtime::new().unwrap().block_on(every_backend()), "a backend has missed a limit"));
}

async fn every_backend() -> bool {
    let arguments = env::args().skip(1).filter(|argument| argument != "--bench");
    let (phases, schemes): (Vec<_>, Vec<_>) = arguments.partition(|argument| PHASES.contains(&argument.as_str()));
    let mut kinds = Vec::from_iter(Kind::ALL.iter().filter(|kind| kind.program().is_some()));
    if !schemes.is_empty() {
        kinds.retain(|kind| schemes.contains(&kind.scheme()));
        assert_eq!(kinds.len(), schemes.len(), "expected schemes of network backends, or {PHASES:?}");
    }
    let mut has_passed = true;
    for &kind in kinds {
        println!("{}", kind.scheme());
        has_passed &= measure(kind, |phase| phases.is_empty() || phases.iter().any(|it| it == phase)).await;
    }
    has_passed
}

async fn measure(kind: Kind, is_selected: impl Fn(&str) -> bool) -> bool {
    let options = Options { round_trip: Some(ROUND_TRIP), ..Options::default() };
    let deployment = Deployment::start_with(kind, options).await.unwrap();
    let orders = Orders::new(LockConfig::from(deployment.url().as_str()).connect().await.unwrap());
    let capacity = capacity(&orders).await;
    let mut has_passed = true;
    if is_selected("overload") {
        has_passed &= survives_overload(&orders, capacity).await;
    }
    let refuse: fn(&Relay) = |relay| {
        relay.refuse();
        relay.reset();
    };
    for (phase, seconds, fault) in [("stall", 20, Relay::black_hole as fn(&Relay)), ("refusal", 60, refuse)] {
        if is_selected(phase) {
            let rate = capacity * 0.8;
            let _arrivals = orders.start_arrivals(rate);
            sleep(Duration::from_secs(3)).await;
            deployment.each_relay(fault);
            sleep(Duration::from_secs(seconds)).await;
            deployment.each_relay(heal);
            has_passed &= recovers(&orders, phase, rate).await;
        }
    }
    orders.client.clone().close(Duration::from_secs(5)).await;
    has_passed
}

/// Adds workers while that increases the throughput, and returns the highest.
async fn capacity(orders: &Arc<Orders>) -> f64 {
    let mut capacity: f64 = 0.0;
    for count in [64, 256, 1024, 4096, 8192] {
        let workers = orders.start_workers(count);
        let rate = mean(&orders.throughput(6).await[2..]);
        drop(workers);
        orders.wait_until_idle().await;
        println!("  {count} workers: {rate:.0}/s");
        let is_saturated = rate < capacity * 1.5;
        capacity = capacity.max(rate);
        if is_saturated {
            break;
        }
    }
    println!("  capacity: {capacity:.0}/s");
    capacity
}

/// The overload outlasts the TTL. It is measured from when the queue has stopped growing.
async fn survives_overload(orders: &Arc<Orders>, capacity: f64) -> bool {
    let guards = (0..HELD_LOCKS).map(|number| orders.client.lock(format!("held/{number}")).acquire());
    let guards = try_join_all(guards).await.unwrap();
    let arrivals = orders.start_arrivals(capacity * 2.0);
    let rates = orders.throughput(35).await;
    drop(arrivals);
    orders.wait_until_idle().await;
    let share = mean(&rates[20..]) / capacity;
    let kept = guards.iter().filter(|guard| guard.is_held()).count();
    println!("  overload: {:.0} % of the capacity, {kept} of {HELD_LOCKS} locks kept; {rates:.0?}", share * 100.0);
    share >= 0.7 && kept == HELD_LOCKS
}

/// A client has recovered at the end of the first second in which it serves 90 % of the arrivals. That must also hold
/// on average from 15 to 25 s.
async fn recovers(orders: &Orders, phase: &str, rate: f64) -> bool {
    let rates = orders.throughput(25).await;
    let share = mean(&rates[15..]) / rate;
    let second = rates.iter().position(|served| *served >= rate * 0.9).map(|index| index + 1);
    let recovery = second.map_or("no recovery".to_owned(), |second| format!("recovery in {second} s"));
    println!("  {phase}: {recovery}, then {:.0} % of the arrivals; {rates:.0?}", share * 100.0);
    second.is_some_and(|second| second <= 15) && share >= 0.9
}

fn heal(relay: &Relay) {
    relay.heal();
    relay.set(Direction::ToServer, Flow::Delay(ROUND_TRIP / 2));
    relay.set(Direction::ToClient, Flow::Delay(ROUND_TRIP / 2));
}

fn mean(rates: &[f64]) -> f64 {
    rates.iter().sum::<f64>() / rates.len() as f64
}
