use std::net::SocketAddr;
use std::sync::{LazyLock, Mutex, PoisonError, mpsc};

use lock_conformance::Network;
use tokio::runtime::Runtime;

use crate::{Direction, Flow, Relay, Settings};

/// A network of its own between one client and the server at `target`, for `Service::with_link` of the conformance suite: where
/// the client connects to, and what makes the network good or bad.
///
/// It runs on a runtime of its own and may be made from anywhere.
///
/// # Panics
///
/// If the system has no free port.
pub fn link(target: SocketAddr) -> (SocketAddr, impl Fn(Network) + Send + Sync + 'static) {
    static RUNTIME: LazyLock<Runtime> = LazyLock::new(|| Runtime::new().expect("the system gives threads"));

    let (sender, made) = mpsc::channel();
    RUNTIME.spawn(async move { sender.send(Relay::to(target).await) });
    let relay = made.recv().expect("it sends one").expect("the system has free ports");
    let (address, before) = (relay.address(), Mutex::new(Network::Healthy));
    let set = move |network| {
        let before = std::mem::replace(&mut *before.lock().unwrap_or_else(PoisonError::into_inner), network);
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
            other => panic!("the relay can't make a network that is {other:?}"),
        }
    };
    (address, set)
}
