use std::time::Duration;

use humantime::format_duration;
use lock_config::{LockConfig, Scheme, Schemes, unstable};
use lock_core::internal::excerpt;
use lock_core::{Capabilities, Order};
use serde_json::{Value, json};

use crate::exit::{Failure, Status};
use crate::holder;
use crate::layout::wrap;
use crate::output::{print, print_json, terminal_width};

/// A guarantee: its key in JSON, which must not change, its heading in text, and how to read it.
type Aspect = (&'static str, &'static str, fn(&Capabilities) -> String);

const ASPECTS: &[Aspect] = &[
    ("Who is excluded", "Scope", |promised| promised.scope.meaning().to_owned()),
    ("Two never hold a lock as long as", "Safety assumption", |promised| {
        format!("Mutual exclusion holds as long as {}.", promised.assumption)
    }),
    ("Fencing tokens rise", "Fencing tokens", |promised| promised.fencing.meaning().to_owned()),
    ("What a restart of the service leaves", "Service restart", restart),
    ("In what order waiters are served", "Waiter order", |promised| order(promised).1.to_owned()),
    ("Who waits learns of a release", "How a waiter detects a release", |promised| {
        promised.wakeup.meaning().to_owned()
    }),
    ("A holder learns that its lock was taken away", "How a holder detects a force-release", |promised| {
        promised.loss.meaning().to_owned()
    }),
    ("The lock of a holder that died ends by", "Expiry clock", |promised| promised.expiry_clock.meaning().to_owned()),
    (
        "A lock of 30 s whose holder died is free after",
        "Time until a crashed holder's lock expires, with a TTL of 30s",
        |promised| format!("At most {}.", rounded(promised.longest_life(Duration::from_secs(30)))),
    ),
    ("A ttl may be", "TTL range", |promised| {
        format!("{} to {}.", format_duration(promised.ttl_min), ttl_max(promised))
    }),
    ("The ttl of a held lock", "Changing the TTL of a held lock", |promised| promised.ttl_change.meaning().to_owned()),
    ("Locks can be listed", "Supports listing locks", |promised| yes(promised.can_list)),
    ("A lock can be taken away from its holder", "Supports force-release", |promised| yes(promised.can_force_release)),
    ("Supports shared locks", "Supports shared locks", |promised| yes(promised.can_share)),
    ("Supports watermarks", "Supports watermarks", |promised| yes(promised.has_watermarks)),
    (FAULTS, FAULTS, faults),
];

const FAULTS: &str = "Faults that produce no second holder";

fn restart(backend: &Capabilities) -> String {
    if backend.has_lock_delay {
        return "Held locks may be lost, so no lock is granted until their leases have expired.".to_owned();
    }
    backend.restart.meaning().to_owned()
}

/// Names the faults by their requirements.
fn faults(backend: &Capabilities) -> String {
    let met = unstable::faults_survived_by(backend);
    if met.is_empty() { "None.".to_owned() } else { met.join(", ") }
}

/// Returns the order of waiters for a table, and in a sentence.
pub(super) fn order(backend: &Capabilities) -> (String, &'static str) {
    if backend.order == Order::None && backend.has_best_effort_order {
        let meaning = "Waiters normally acquire the lock in the order of their arrival, without a guarantee.";
        return ("best effort".to_owned(), meaning);
    }
    (backend.order.to_string(), backend.order.meaning())
}

pub(super) fn ttl_max(backend: &Capabilities) -> String {
    let max = format_duration(backend.ttl_max);
    match backend.default_ttl_limit {
        Some(limit) => format!("{max} ({} on a default server)", format_duration(limit)),
        None => max.to_string(),
    }
}

/// Formats a time in whole milliseconds.
pub(super) fn rounded(time: Duration) -> String {
    format_duration(holder::rounded(time)).to_string()
}

fn yes(yes: bool) -> String {
    if yes { "Yes." } else { "No." }.to_owned()
}

/// Shows what changes for an application whose locks move from one backend to another.
pub(crate) fn compare(names: &[String], schemes: &Schemes, as_json: bool) -> Result<Status, Failure> {
    let [from, to] = names else { unreachable!("clap requires two") };
    let (from, old) = describe(from, schemes)?;
    let (to, new) = describe(to, schemes)?;
    let changes = ASPECTS.iter().map(|(key, title, read)| (key, title, read(&old), read(&new)));
    let changes = changes.filter(|(.., old, new)| old != new).collect::<Vec<_>>();
    if as_json {
        let change = |(key, _, old, new): &(_, _, _, _)| json!({ "aspect": key, "from": old, "to": new });
        print_json(&changes.iter().map(change).collect::<Value>())?;
        return Ok(Status::DONE);
    }
    let width = terminal_width();
    let mut text = format!("Differences between {from} and {to}:\n");
    // A URL would leave no room for the values.
    let has_url = from.contains(':') || to.contains(':');
    let [from, to] = if has_url { ["first", "second"] } else { [from.as_str(), to.as_str()] };
    let name_width = from.chars().count().max(to.chars().count());
    for (_, title, old, new) in &changes {
        text += &format!("\n{title}\n");
        text.extend(
            [(from, old), (to, new)].map(|(name, value)| wrap(&format!("  {name:name_width$}  "), value, width)),
        );
    }
    let rest = "All other guarantees are the same. Fencing tokens are not comparable across services: to keep them \
                increasing, use `lockctl migrate`, or set the token_offset that `lockctl token-offset` prints.";
    text += &format!("\n{}", wrap("", rest, width));
    print(&text)?;
    Ok(Status::DONE)
}

/// Returns how to show a backend's name or a URL, and its capabilities.
fn describe(backend: &str, schemes: &Schemes) -> Result<(String, Capabilities), Failure> {
    if backend.contains(':') {
        let config = LockConfig::from(backend);
        let capabilities = schemes.builder(&config)?.capabilities();
        return Ok((unstable::address(&config)?, capabilities));
    }
    let scheme = schemes.iter().find(|scheme| scheme.name() == backend).ok_or_else(|| {
        let known = schemes.iter().map(Scheme::name).collect::<Vec<_>>().join(", ");
        let message = format!("unknown backend \"{}\": expected one of {known}, or a URL", excerpt(backend));
        Failure::new(Status::USAGE, message)
    })?;
    Ok((backend.to_owned(), scheme.capabilities()?))
}
