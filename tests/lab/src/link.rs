use std::net::SocketAddr;
use std::sync::{Mutex, mpsc};

use lock_conformance::Network;
use lock_core::internal::lock;

use crate::{Direction, Flow, Relay, Settings, background};

/// Creates a dedicated relay to the server at `target`, for the conformance suite's `Service::with_link` hook.
///
/// Returns the address that the client should connect to, and a function that sets the state of the network.
///
/// The relay runs on a background runtime, so this function can be called inside or outside an async context.
///
/// # Panics
///
/// Panics if no port is available.
pub fn link(target: SocketAddr) -> (SocketAddr, impl Fn(Network) + Send + Sync + 'static) {
    let (sender, made) = mpsc::channel();
    background::runtime().spawn(async move { sender.send(Relay::to(target).await) });
    let relay = made.recv().expect("the relay task panicked").expect("failed to start the relay");
    let (address, before) = (relay.address(), Mutex::new(Network::Healthy));
    let set = move |network| {
        let before = std::mem::replace(&mut *lock(&before), network);
        if before == Network::RepliesLost {
            relay.reset();
        }
        if network == Network::Forgotten {
            return relay.heal_and(Settings::forget);
        }
        relay.heal();
        match network {
            Network::Healthy => {}
            Network::Slow(by) => relay.set(Direction::ToClient, Flow::Delay(by)),
            Network::RepliesLost => relay.set(Direction::ToClient, Flow::Swallow),
            Network::Silent => relay.black_hole(),
            Network::Refused => {
                relay.refuse();
                relay.reset();
            }
            other => panic!("unsupported network state {other:?}"),
        }
    };
    (address, set)
}
