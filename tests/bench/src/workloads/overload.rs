//! Measures one busy client with default settings, under overload and after outages. The workload panics if any
//! backend's result is outside its limit.
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::try_join_all;
use lock_config::LockConfig;
use lock_lab::{Direction, Flow, Relay};
use lock_matrix::{Deployment, Options};
use tokio::time::sleep;

use super::Settings;
use crate::orders::Orders;
use crate::table::{print_head, print_row};

const DEFAULT_ROUND_TRIP: Duration = Duration::from_millis(70);
const HELD_LOCKS: usize = 100;

/// How the relays fail, and for how long.
struct Outage {
    fault: fn(&Relay),
    duration: Duration,
}

const OUTAGES: [Outage; 2] = [
    Outage { fault: Relay::black_hole, duration: Duration::from_secs(20) },
    Outage { fault: refuse, duration: Duration::from_secs(60) },
];

/// A cell of the table, and whether its figure is within the limit.
struct Checked {
    cell: String,
    has_passed: bool,
}

pub(crate) async fn run(settings: &Settings) {
    print_head(&["backend", "capacity", "served in the overload", "recovery from a stall", "from refused connections"]);
    let round_trip = settings.round_trip.unwrap_or(DEFAULT_ROUND_TRIP);
    let mut has_passed = true;
    for &kind in settings.backends.iter().filter(|kind| kind.program().is_some()) {
        let options = Options { round_trip: Some(round_trip), ..Options::default() };
        let deployment = Deployment::start_with(kind, options).await.unwrap();
        let orders = Orders::new(LockConfig::from(&deployment.url()).connect().await.unwrap());
        let capacity = capacity(&orders).await;
        let mut results = vec![overload(&orders, capacity).await];
        for Outage { fault, duration } in OUTAGES {
            let rate = capacity * 0.8;
            let _arrivals = orders.start_arrivals(rate);
            sleep(Duration::from_secs(3)).await;
            deployment.each_relay(fault);
            sleep(duration).await;
            deployment.each_relay(|relay| heal(relay, round_trip));
            results.push(recovery(&orders, rate).await);
        }
        orders.client.clone().close(Duration::from_secs(5)).await;
        has_passed &= results.iter().all(|result| result.has_passed);
        let mut cells = vec![format!("{capacity:.0}/s")];
        cells.extend(results.into_iter().map(|result| result.cell));
        print_row(kind, &cells);
    }
    assert!(has_passed, "a backend has missed a limit");
}

/// Adds workers as long as that increases the throughput, and returns the highest throughput.
async fn capacity(orders: &Arc<Orders>) -> f64 {
    let mut capacity: f64 = 0.0;
    for count in [64, 256, 1024, 4096, 8192] {
        let workers = orders.start_workers(count);
        let rates = orders.throughput(6).await;
        // The first two seconds are a warm-up.
        let rate = mean(&rates[2..]);
        drop(workers);
        orders.wait_until_idle().await;
        let is_saturated = rate < capacity * 1.5;
        capacity = capacity.max(rate);
        if is_saturated {
            break;
        }
    }
    capacity
}

/// Sends orders at twice the `capacity` for longer than the TTL, and checks what share of the capacity the client still
/// serves. The first 20 s do not count, because the queue of orders is still growing.
async fn overload(orders: &Arc<Orders>, capacity: f64) -> Checked {
    let guards = (0..HELD_LOCKS).map(|number| orders.client.lock(format!("held/{number}")).acquire());
    let guards = try_join_all(guards).await.unwrap();
    let arrivals = orders.start_arrivals(capacity * 2.0);
    let rates = orders.throughput(35).await;
    drop(arrivals);
    orders.wait_until_idle().await;
    let share = mean(&rates[20..]) / capacity;
    assert!(guards.iter().all(|guard| guard.is_held()), "a held lock was lost in the overload");
    Checked { cell: format!("{:.0} %", share * 100.0), has_passed: share >= 0.7 }
}

/// Measures how long the client takes to recover from an outage, while orders arrive at `rate`.
///
/// The client has recovered at the end of the first second in which it serves 90 % of that rate. It must also serve
/// 90 % on average from 15 to 25 s after the outage.
async fn recovery(orders: &Orders, rate: f64) -> Checked {
    let rates = orders.throughput(25).await;
    let share = mean(&rates[15..]) / rate;
    let second = rates.iter().position(|served| *served >= rate * 0.9).map(|index| index + 1);
    match second {
        Some(second) if share >= 0.9 => Checked { cell: format!("{second} s"), has_passed: second <= 15 },
        _ => Checked { cell: format!("none: {:.0} % served", share * 100.0), has_passed: false },
    }
}

fn refuse(relay: &Relay) {
    relay.refuse();
    relay.reset();
}

fn heal(relay: &Relay, round_trip: Duration) {
    relay.heal();
    relay.set(Direction::ToServer, Flow::Delay(round_trip / 2));
    relay.set(Direction::ToClient, Flow::Delay(round_trip / 2));
}

fn mean(rates: &[f64]) -> f64 {
    rates.iter().sum::<f64>() / rates.len() as f64
}
