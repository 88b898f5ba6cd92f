//! Implements the suite's network states with a relay.
use std::future::pending;
use std::net::SocketAddr;
use std::sync::{LazyLock, Mutex};

use lock_core::internal::lock;
use tokio::runtime::{Builder, Handle};

use super::flow::{Direction, Flow, Settings};
use super::proxy::Relay;
use crate::suite::network::Network;

/// Runs all links on a dedicated thread, so that they work while a case blocks its own.
static RUNTIME: LazyLock<Handle> = LazyLock::new(|| {
    let runtime = Builder::new_current_thread().enable_all().build().expect("failed to build a tokio runtime");
    let handle = runtime.handle().clone();
    std::thread::spawn(move || runtime.block_on(pending::<()>()));
    handle
});

/// Creates a dedicated relay to the server at `target`, for [`Service::with_link`](crate::Service::with_link).
///
/// Returns the address that the client should connect to, and a function that sets the state of the network.
///
/// The relay runs on a background runtime, so this function can be called inside or outside an async context.
///
/// # Panics
///
/// Panics if no port is available.
pub fn link(target: SocketAddr) -> (SocketAddr, impl Fn(Network) + Send + Sync + 'static) {
    let _runtime = RUNTIME.enter();
    let relay = Relay::start(target).expect("failed to start the relay");
    let address = relay.address();
    let current = Mutex::new(Network::Healthy);
    let set = move |network| {
        let _runtime = RUNTIME.enter();
        let previous = std::mem::replace(&mut *lock(&current), network);
        if previous == Network::RepliesLost {
            relay.reset();
        }
        if network != Network::Forgotten {
            relay.heal();
        }
        match network {
            Network::Healthy => {}
            Network::Slow(by) => relay.set(Direction::ToClient, Flow::Delay(by)),
            Network::RepliesLost => relay.set(Direction::ToClient, Flow::Swallow),
            Network::Silent => relay.black_hole(),
            Network::Forgotten => relay.heal_and(Settings::forget),
            Network::Refused => {
                relay.refuse();
                relay.reset();
            }
        }
    };
    (address, set)
}
