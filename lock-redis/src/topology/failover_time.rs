//! Checks whether a holder can outlast a failover.
use std::time::Duration;

use lock_core::Finding;
use lock_core::internal::{tolerated_outage, ttl_for_outage};

pub(crate) const RISK: &str = "a holder may lose its lock when the primary fails";

/// How long a replica may need before it confirms writes of the new primary. A full resynchronization starts only after
/// `repl-diskless-sync-delay`, which is 5 s by default.
const RESYNCHRONIZATION: Duration = Duration::from_secs(6);

/// What determines the duration of a failover.
pub(crate) struct Failover {
    /// The time until a replica is promoted.
    pub(crate) promotion: Duration,
    /// The name of the server's setting that determines `promotion`.
    pub(crate) setting: &'static str,
    /// The value of that setting, in milliseconds.
    pub(crate) value: u32,
    /// How many replicas have to confirm an extension.
    pub(crate) required: u32,
    /// The smallest number of replicas that any primary has, or `None` if it is unknown.
    pub(crate) replicas: Option<u32>,
}

impl Failover {
    pub(crate) fn finding(&self, ttl: Duration) -> Finding {
        let Self { promotion, setting, value, required, replicas } = *self;
        let duration = if required > 0 { promotion + RESYNCHRONIZATION } else { promotion };
        let found = format!("takes up to about {duration:?} ({setting} is {value})");
        if duration > tolerated_outage(ttl) {
            let found = format!("{found}, which is too long for the TTL of {ttl:?}");
            let remedy = format!("use a TTL of at least {:?}, or lower {setting}", ttl_for_outage(duration));
            return Finding::warning("failover", found, RISK, remedy);
        }
        let found = format!("{found}, which fits in the TTL of {ttl:?}");
        // A failover turns one replica into the primary, which leaves one replica fewer to confirm extensions.
        if required > 0 && replicas.is_some_and(|replicas| replicas <= required) {
            let found = format!("{found}, but leaves too few replicas for replicas={required}");
            let consequence = "holders lose their locks unless the old primary rejoins within that time";
            return Finding::note("failover", found, consequence);
        }
        Finding::good("failover", found)
    }
}
