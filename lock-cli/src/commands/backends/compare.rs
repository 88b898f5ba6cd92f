//! `lockctl backends --compare`: shows how the guarantees of two backends differ.
use std::time::Duration;

use humantime::format_duration;
use lock_config::unstable::{self, OverviewRow};
use lock_config::{LockConfig, Scheme, Schemes};
use lock_core::Capabilities;
use lock_core::internal::excerpt;
use serde_json::{Value, json};

use super::cells::{order, rounded, ttl_max};
use super::overview::fault_table;
use crate::exit::{Failure, Status};
use crate::layout::wrap;
use crate::output::{print, print_json};

/// A guarantee that is compared.
struct Aspect {
    /// The aspect's key in the JSON output. It must not change.
    key: &'static str,
    /// The aspect's heading in the text output.
    title: &'static str,
    read: fn(&Capabilities) -> String,
}

/// One of the two backends.
struct Side {
    /// The name of the backend, or its URL without secrets.
    name: String,
    capabilities: Capabilities,
    setups: Vec<OverviewRow>,
}

/// An aspect in which two backends differ.
struct Change {
    aspect: &'static Aspect,
    old: String,
    new: String,
}

const ASPECTS: &[Aspect] = &[
    Aspect { key: "Who is excluded", title: "Scope", read: |backend| backend.scope.meaning().to_owned() },
    Aspect {
        key: "Two never hold a lock as long as",
        title: "Safety assumption",
        read: |backend| format!("Mutual exclusion holds as long as {}.", backend.assumption),
    },
    Aspect {
        key: "Fencing tokens rise",
        title: "Fencing tokens",
        read: |backend| backend.fencing.meaning().to_owned(),
    },
    Aspect { key: "What a restart of the service leaves", title: "Service restart", read: restart },
    Aspect {
        key: "In what order waiters are served",
        title: "Waiter order",
        read: |backend| order(backend).meaning.to_owned(),
    },
    Aspect {
        key: "Who waits learns of a release",
        title: "How a waiter detects a release",
        read: |backend| backend.wakeup.meaning().to_owned(),
    },
    Aspect {
        key: "A holder learns that its lock was taken away",
        title: "How a holder detects a force-release",
        read: |backend| backend.loss.meaning().to_owned(),
    },
    Aspect {
        key: "The lock of a holder that died ends by",
        title: "Expiry clock",
        read: |backend| backend.expiry_clock.meaning().to_owned(),
    },
    Aspect {
        key: "A lock of 30 s whose holder died is free after",
        title: "Time until a crashed holder's lock expires, with a TTL of 30s",
        read: |backend| format!("At most {}.", rounded(backend.longest_life(Duration::from_secs(30)))),
    },
    Aspect {
        key: "A ttl may be",
        title: "TTL range",
        read: |backend| format!("{} to {}.", format_duration(backend.ttl_min), ttl_max(backend)),
    },
    Aspect {
        key: "The ttl of a held lock",
        title: "Changing the TTL of a held lock",
        read: |backend| backend.ttl_change.meaning().to_owned(),
    },
    Aspect { key: "Locks can be listed", title: "Supports listing locks", read: |backend| yes(backend.can_list) },
    Aspect {
        key: "A lock can be taken away from its holder",
        title: "Supports force-release",
        read: |backend| yes(backend.can_force_release),
    },
    Aspect { key: "Supports shared locks", title: "Supports shared locks", read: |backend| yes(backend.can_share) },
    Aspect { key: "Supports watermarks", title: "Supports watermarks", read: |backend| yes(backend.has_watermarks) },
    Aspect { key: "Supports tickets", title: "Supports tickets", read: |backend| yes(backend.can_detach) },
    Aspect { key: FAULTS, title: FAULTS, read: faults },
];

/// The text output shows a table of the faults instead of this aspect.
const FAULTS: &str = "Faults that produce no second holder";

fn restart(backend: &Capabilities) -> String {
    if backend.has_lock_delay {
        return "Held locks may be lost, so no lock is granted until their leases have expired.".to_owned();
    }
    backend.restart.meaning().to_owned()
}

/// Lists the faults that the backend survives, each by the name of its requirement, such as `exclusion:restart`.
fn faults(backend: &Capabilities) -> String {
    let met = unstable::faults_survived_by(backend);
    if met.is_empty() { "None.".to_owned() } else { met.join(", ") }
}

fn yes(is_supported: bool) -> String {
    if is_supported { "Yes." } else { "No." }.to_owned()
}

/// Shows what changes for an application whose locks move from one backend to another.
pub(crate) fn compare(names: &[String], schemes: &Schemes, as_json: bool, width: usize) -> Result<Status, Failure> {
    let [from_argument, to_argument] = names else { unreachable!("clap requires two") };
    let from = describe(from_argument, schemes)?;
    let to = describe(to_argument, schemes)?;
    let read = |aspect: &Aspect, side: &Side| (aspect.read)(&side.capabilities);
    let changes = ASPECTS.iter().map(|aspect| Change { aspect, old: read(aspect, &from), new: read(aspect, &to) });
    let changes = Vec::from_iter(changes.filter(|change| change.old != change.new));
    if as_json {
        let to_json = |change: &Change| json!({ "aspect": change.aspect.key, "from": change.old, "to": change.new });
        print_json(&changes.iter().map(to_json).collect::<Value>())?;
    } else {
        print(&to_text(&from, &to, &changes, width))?;
    }
    Ok(Status::DONE)
}

fn to_text(from: &Side, to: &Side, changes: &[Change], width: usize) -> String {
    let mut text = fault_table(&[from.setups.as_slice(), &to.setups].concat(), width);
    let width = Some(width);
    // Each value is labeled with its backend. A URL as the label would leave no room for the value.
    let has_url = from.name.contains(':') || to.name.contains(':');
    let [from_label, to_label] = if has_url { ["first", "second"] } else { [from.name.as_str(), to.name.as_str()] };
    let label_width = from_label.chars().count().max(to_label.chars().count());

    let mut conditions = String::new();
    for (label, side) in [(from_label, from), (to_label, to)] {
        if let Some(safest) = side.setups.last().filter(|setup| !setup.conditions.is_empty()) {
            conditions += &wrap(&format!("  {label:label_width$}  "), &safest.conditions.join("; "), width);
        }
    }
    if !conditions.is_empty() {
        text += &format!("\nWhat SAFE needs\n{conditions}");
    }

    text += &format!("\nDifferences between {} and {}:\n", from.name, to.name);
    for change in changes.iter().filter(|change| change.aspect.key != FAULTS) {
        text += &format!("\n{}\n", change.aspect.title);
        text += &wrap(&format!("  {from_label:label_width$}  "), &change.old, width);
        text += &wrap(&format!("  {to_label:label_width$}  "), &change.new, width);
    }
    let rest = "All other guarantees are the same. Fencing tokens are not comparable across services: to keep them \
                increasing, use `lockctl migrate`, or set the token_offset that `lockctl token-offset` prints.";
    text + &format!("\n{}", wrap("", rest, width))
}

/// Describes `backend`, which is either the name of a backend or a URL.
fn describe(backend: &str, schemes: &Schemes) -> Result<Side, Failure> {
    if backend.contains(':') {
        let config = LockConfig::from(backend);
        let capabilities = schemes.builder(&config)?.capabilities();
        let setups = unstable::overview_of(schemes, &config)?;
        return Ok(Side { name: unstable::address(&config)?, capabilities, setups });
    }
    let scheme = schemes.iter().find(|scheme| scheme.name() == backend).ok_or_else(|| {
        let known = schemes.iter().map(Scheme::name).collect::<Vec<_>>().join(", ");
        let message = format!("unknown backend \"{}\": expected one of {known}, or a URL", excerpt(backend));
        Failure::new(Status::USAGE, message)
    })?;
    let capabilities = scheme.capabilities()?;
    let mut setups = unstable::overview_of(schemes, &LockConfig::from(scheme.example()))?;
    setups[0].label = backend.to_owned();
    Ok(Side { name: backend.to_owned(), capabilities, setups })
}
