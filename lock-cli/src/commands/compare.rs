use std::time::Duration;

use humantime::format_duration;
use lock_config::{Scheme, Schemes};
use lock_core::Capabilities;
use lock_core::internal::excerpt;
use serde_json::{Value, json};

use crate::exit::{Failure, Status};
use crate::output::{print, print_json};

/// What an application may rely on, and what a backend promises about it.
type Aspect = (&'static str, fn(&Capabilities) -> String);

const ASPECTS: &[Aspect] = &[
    ("Who is excluded", |promised| promised.scope.meaning().to_owned()),
    ("Two never hold a lock as long as", |promised| format!("{}.", promised.assumption)),
    ("Fencing tokens rise", |promised| promised.fencing.meaning().to_owned()),
    ("What a restart of the service leaves", |promised| promised.restart.meaning().to_owned()),
    ("In what order waiters are served", |promised| promised.order.meaning().to_owned()),
    ("Who waits learns of a release", |promised| promised.wakeup.meaning().to_owned()),
    ("A holder learns that its lock was taken away", |promised| promised.loss.meaning().to_owned()),
    ("The lock of a holder that died ends by", |promised| promised.expiry_clock.meaning().to_owned()),
    ("A lock of 30 s whose holder died is free after", |promised| {
        format!("{} at most.", format_duration(promised.longest_life(Duration::from_secs(30))))
    }),
    ("A ttl may be", |promised| {
        format!("{} to {}.", format_duration(promised.ttl_min), format_duration(promised.ttl_max))
    }),
    ("The ttl of a held lock", |promised| promised.ttl_change.meaning().to_owned()),
    ("Locks can be listed", |promised| yes(promised.can_list)),
    ("A lock can be taken away from its holder", |promised| yes(promised.can_force_release)),
];

fn yes(yes: bool) -> String {
    if yes { "Yes." } else { "No." }.to_owned()
}

/// Shows what changes for an application whose locks move from one backend to another.
pub(crate) fn compare(names: &[String], schemes: &Schemes, as_json: bool) -> Result<Status, Failure> {
    let [from, to] = names else { unreachable!("clap requires two") };
    let (old, new) = (promises(from, schemes)?, promises(to, schemes)?);
    let changes = ASPECTS.iter().map(|(aspect, read)| (*aspect, read(&old), read(&new)));
    let changes = changes.filter(|(_, old, new)| old != new).collect::<Vec<_>>();
    if as_json {
        let change = |(aspect, old, new): &(_, _, _)| json!({ "aspect": aspect, "from": old, "to": new });
        print_json(&changes.iter().map(change).collect::<Value>())?;
        return Ok(Status::DONE);
    }
    let width = from.chars().count().max(to.chars().count());
    let mut text = format!("What changes when locks move from {from} to {to}:\n");
    for (aspect, old, new) in &changes {
        text += &format!("\n{aspect}\n  {from:width$}  {old}\n  {to:width$}  {new}\n");
    }
    text += "\nNothing else does. The fencing tokens of two services are not comparable: lockctl token-offset prints the token_offset with\n\
             which they go on rising.\n";
    print(&text)?;
    Ok(Status::DONE)
}

fn promises(name: &str, schemes: &Schemes) -> Result<Capabilities, Failure> {
    let scheme = schemes.iter().find(|scheme| scheme.name() == name).ok_or_else(|| {
        let known = schemes.iter().map(Scheme::name).collect::<Vec<_>>().join(", ");
        Failure::new(Status::USAGE, format!("there is no backend \"{}\"; the backends are {known}", excerpt(name)))
    })?;
    Ok(scheme.capabilities()?)
}
