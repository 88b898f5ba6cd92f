//! The settings of one run of the model checker. There are several scenarios, since no single run can combine all
//! settings.
use std::time::Duration;

use lock_core::{Capabilities, Notice, Order, Scope, TtlPer};

use crate::lease::HoldOptions;
use crate::lifecycle::Settings;

/// The clock advances in steps of this length. Any shorter timer is due after one step.
pub(crate) const TICK: Duration = Duration::from_secs(1);

pub(crate) const TTL: Duration = Duration::from_secs(3);

/// The first claim uses these options, and only it suffers disturbances. The second claim makes one attempt, which can
/// happen at any time.
pub(crate) struct Scenario {
    pub(crate) name: &'static str,
    pub(crate) settings: Settings,
    /// How long the first claim waits, or `None` for a single attempt.
    pub(crate) wait: Option<Duration>,
    pub(crate) hold: HoldOptions,
    pub(crate) ticks: u32,
    /// How many faults, hints, cancellations, commands and closes a run has in total.
    pub(crate) disturbances: u8,
}

impl Scenario {
    pub(crate) fn all(disturbances: u8) -> Vec<Self> {
        let scenario = |name, change: fn(&mut Self)| {
            let settings = Settings {
                capabilities: Capabilities::new(Scope::Network, "a model"),
                has_partial_grants: false,
                op_timeout: TTL,
                overdue: TICK / 2,
                has_stop_margin: false,
                random: || 0.0,
            };
            let hold = HoldOptions::default();
            let mut scenario = Self { name, settings, wait: Some(TICK * 2), hold, ticks: 4, disturbances };
            change(&mut scenario);
            scenario
        };
        vec![
            scenario("a single attempt", |scenario| scenario.wait = None),
            scenario("a queue and sessions", |scenario| {
                let capabilities = &mut scenario.settings.capabilities;
                capabilities.order = Order::Fifo;
                capabilities.wakeup = Notice::Push;
                capabilities.ttl_per = TtlPer::Session;
                capabilities.extension_may_block = true;
            }),
            scenario("a migration, with manual extensions and min_hold", |scenario| {
                scenario.settings.has_partial_grants = true;
                scenario.hold = HoldOptions { auto_extend: false, min_hold: TICK, max_hold: None };
            }),
        ]
    }
}
