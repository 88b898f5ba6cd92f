use std::time::Duration;

use humantime::format_duration;
use lock_config::{Scheme, Schemes};
use lock_core::Capabilities;
use lock_core::internal::excerpt;
use serde_json::{Value, json};

use crate::exit::{Failure, Status};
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
    ("What a restart of the service leaves", "Service restart", |promised| promised.restart.meaning().to_owned()),
    ("In what order waiters are served", "Waiter order", |promised| promised.order.meaning().to_owned()),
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
        |promised| format!("At most {}.", format_duration(promised.longest_life(Duration::from_secs(30)))),
    ),
    ("A ttl may be", "TTL range", |promised| {
        format!("{} to {}.", format_duration(promised.ttl_min), format_duration(promised.ttl_max))
    }),
    ("The ttl of a held lock", "Changing the TTL of a held lock", |promised| promised.ttl_change.meaning().to_owned()),
    ("Locks can be listed", "Supports listing locks", |promised| yes(promised.can_list)),
    ("A lock can be taken away from its holder", "Supports force-release", |promised| yes(promised.can_force_release)),
    ("Supports shared locks", "Supports shared locks", |promised| yes(promised.can_share)),
    ("Supports watermarks", "Supports watermarks", |promised| yes(promised.has_watermarks)),
];

fn yes(yes: bool) -> String {
    if yes { "Yes." } else { "No." }.to_owned()
}

/// Shows what changes for an application whose locks move from one backend to another.
pub(crate) fn compare(names: &[String], schemes: &Schemes, as_json: bool) -> Result<Status, Failure> {
    let [from, to] = names else { unreachable!("clap requires two") };
    let (old, new) = (promises(from, schemes)?, promises(to, schemes)?);
    let changes = ASPECTS.iter().map(|(key, title, read)| (key, title, read(&old), read(&new)));
    let changes = changes.filter(|(.., old, new)| old != new).collect::<Vec<_>>();
    if as_json {
        let change = |(key, _, old, new): &(_, _, _, _)| json!({ "aspect": key, "from": old, "to": new });
        print_json(&changes.iter().map(change).collect::<Value>())?;
        return Ok(Status::DONE);
    }
    let width = terminal_width();
    let name_width = from.chars().count().max(to.chars().count());
    let mut text = format!("Differences between {from} and {to}:\n");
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

fn promises(name: &str, schemes: &Schemes) -> Result<Capabilities, Failure> {
    let scheme = schemes.iter().find(|scheme| scheme.name() == name).ok_or_else(|| {
        let known = schemes.iter().map(Scheme::name).collect::<Vec<_>>().join(", ");
        Failure::new(Status::USAGE, format!("unknown backend \"{}\": expected one of {known}", excerpt(name)))
    })?;
    Ok(scheme.capabilities()?)
}
