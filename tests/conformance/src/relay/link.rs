//! Implements the suite's network states with a relay.
use std::future::pending;
use std::net::SocketAddr;
use std::sync::{LazyLock, Mutex};

use lock_core::internal::lock;
use tokio::runtime::{Builder, Handle};

use super::flow::{Direction, Flow, Settings};
use super::proxy::Relay;
use crate::suite::network::Network;

/// The runtime of all links. It has a dedicated thread, so that the links keep working while a case blocks the thread
/// that the case runs on.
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
        // TCP never drops data from the middle of a stream, so connections that may have lost responses must not
        // continue. `Refused` resets them here too, because clearing the previous fault would deliver delayed data.
        if previous == Network::RepliesLost || network == Network::Refused {
            relay.reset();
        }
        // Clear the previous fault. `Forgotten` does so below, atomically with setting its own fault, so that traffic
        // that was held back stays held back.
        if network != Network::Forgotten {
            relay.heal();
        }
        match network {
            Network::Healthy => {}
            Network::Slow(delay) => relay.set(Direction::ToClient, Flow::Delay(delay)),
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

#[cfg(test)]
mod tests {
    use std::io::{Read, Write};
    use std::net::{TcpListener, TcpStream};
    use std::time::Duration;

    use super::*;

    #[test]
    fn a_delayed_response_does_not_overtake_a_reset() {
        let server = TcpListener::bind("127.0.0.1:0").unwrap();
        let (address, set) = link(server.local_addr().unwrap());
        for round in 0..500 {
            set(Network::Slow(Duration::from_secs(60)));
            let mut client = TcpStream::connect(address).unwrap();
            let (mut accepted, _) = server.accept().unwrap();
            accepted.write_all(b"response").unwrap();
            set(Network::Refused);
            set(Network::Healthy);
            let read = client.read(&mut [0]);
            assert!(read.is_err(), "round {round}: {read:?}");
        }
    }
}
