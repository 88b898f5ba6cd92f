//! Injects the faults that are not network faults: pauses, lost grants, and closed or drained clients.
use std::rc::Rc;

use futures_util::future::join_all;
use tokio::task::spawn_local;
use tokio::time::advance;

use crate::faults::Fault;
use crate::host::Hosts;
use crate::random::skewed;
use crate::safety;

pub(crate) async fn inject_faults(hosts: Rc<Hosts>) {
    let world = &hosts.world;
    let mut rng = world.fork_rng();
    let mut restarts = Vec::new();
    for episode in &world.scenario.faults.episodes {
        world.sleep_until(episode.start).await;
        let time_left = episode.end.saturating_sub(world.now());
        if time_left.is_zero() && !episode.fault.is_instant() {
            // An earlier suspend or stall has lasted beyond the end of this episode.
            continue;
        }
        world.log(&[], format_args!("FAULT {episode}"));
        if episode.fault.is_pause() {
            safety::record_pause(world, time_left);
        }
        match (episode.fault, episode.host) {
            (Fault::Suspend, _) => hosts.suspend(time_left),
            (Fault::Stall, _) => advance(time_left).await,
            (Fault::ForceRelease, _) => {
                let service = &hosts.services[rng.usize(..hosts.services.len())];
                if let Some(name) = rng.choice(service.held()) {
                    service.lose_grants(&name);
                }
            }
            (Fault::Close, Some(host)) => {
                let deadline = skewed(&mut rng, world.scenario.op_timeout * 2);
                let hosts = Rc::clone(&hosts);
                restarts.push(spawn_local(async move { hosts.restart(host, deadline).await }));
            }
            (Fault::Drain, Some(host)) => {
                let deadline = skewed(&mut rng, world.scenario.ttl * 2);
                let hosts = Rc::clone(&hosts);
                restarts.push(spawn_local(async move { hosts.roll_out(host, deadline).await }));
            }
            _ => {}
        }
    }
    join_all(restarts).await;
}
