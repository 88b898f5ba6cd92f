//! The relay, and the methods that inject its faults.
use std::io;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use lock_core::internal::lock;
use rustix::net::{Shutdown, shutdown};
use tokio::sync::watch;
use tokio::task::{AbortHandle, JoinSet};

use super::connection::{Shared, reset_on_close, serve_connection};
use super::counts::Counts;
use super::flow::{Direction, Flow, Settings};
use super::port::Port;

/// A TCP proxy that injects network faults. Clients connect to [`address`](Self::address), and the relay forwards their
/// connections to its target.
///
/// ```no_run
/// # use std::time::Duration;
/// # use lock_conformance::relay::{Direction, Flow, Relay};
/// # async fn example(server: std::net::SocketAddr) -> std::io::Result<()> {
/// let relay = Relay::to(server).await?;
/// // A client connects to relay.address() ...
/// relay.set(Direction::ToClient, Flow::Swallow); // requests arrive, responses are dropped
/// relay.black_hole(); // all traffic is silently blocked
/// relay.heal();
/// # Ok(())
/// # }
/// ```
///
/// Settings apply immediately to both existing and new connections. Data that was already forwarded still arrives.
///
/// The relay runs as tasks on the runtime that created it. A test that blocks its own runtime must therefore create the
/// relay on a different runtime. Dropping the relay closes its connections.
#[derive(Debug)]
pub struct Relay {
    shared: Arc<Shared>,
    accepting: AbortHandle,
}

impl Relay {
    /// Starts a relay that forwards all traffic to the server at `target`.
    ///
    /// # Errors
    ///
    /// Returns the OS error if no port or file descriptor is available. It is not an error if nothing listens at
    /// `target`: the relay resets client connections until a server starts listening there.
    ///
    /// # Cancel safety
    ///
    /// Dropping the future has no side effects.
    pub async fn to(target: SocketAddr) -> io::Result<Self> {
        Self::start(target)
    }

    /// Starts a relay on the current runtime.
    pub(super) fn start(target: SocketAddr) -> io::Result<Self> {
        let port = Port::reserve()?;
        let listener = Mutex::new(Some(port.listen()?));
        let settings = watch::Sender::new(Settings::passing_to(target));
        let shared = Arc::new(Shared { port, listener, settings, counts: watch::Sender::default() });
        let accepting = tokio::spawn(accept(Arc::clone(&shared))).abort_handle();
        Ok(Self { shared, accepting })
    }

    /// Returns the address that clients connect to.
    pub fn address(&self) -> SocketAddr {
        self.shared.port.address()
    }

    /// Forwards new connections to the server at `target`. Existing connections are unaffected.
    pub fn point_to(&self, target: SocketAddr) {
        self.change(|settings| settings.target = target);
    }

    /// Sets the flow for one direction.
    pub fn set(&self, direction: Direction, flow: Flow) {
        self.change(|settings| settings.set(direction, flow));
    }

    /// Silently blocks all traffic in both directions. Closes and resets are not forwarded, and new connections are
    /// accepted but get no response.
    ///
    /// Data sent in the meantime arrives after [`heal`](Self::heal), as it would through TCP retransmission. To discard
    /// it, call [`reset`](Self::reset) before healing. The server never sees a client that both connects and
    /// disconnects while traffic is blocked.
    pub fn black_hole(&self) {
        self.change(|settings| settings.black_hole = true);
    }

    /// Resets all existing connections on both sides, even during a black hole. New connections are unaffected.
    pub fn reset(&self) {
        let listener = lock(&self.shared.listener);
        if let Some(listener) = &*listener {
            // These connections are in the backlog: the kernel has accepted them, but the relay has not.
            while let Ok(backlogged) = rustix::net::accept(listener) {
                self.shared.counts.send_modify(|counts| counts.connections += 1);
                reset_on_close(&backlogged);
            }
        }
        self.change(|settings| settings.reset_before = settings.next_generation());
    }

    /// Silently blocks traffic on existing connections while new ones work, as after a router restart. The blocked data
    /// arrives after [`heal`](Self::heal).
    pub fn forget(&self) {
        self.change(Settings::forget);
    }

    /// Refuses new connections, as if no server were running. Existing connections are unaffected.
    pub fn refuse(&self) {
        let mut slot = lock(&self.shared.listener);
        if let Some(listener) = slot.take() {
            // A newly forked child process has a copy of this socket until it calls exec. Closing only our copy might
            // leave the socket listening, so shut it down explicitly.
            let _ = shutdown(&listener, Shutdown::Read);
        }
    }

    /// Truncates a response: forwards `bytes` more response bytes, then resets the connection that carried the last of
    /// those bytes. The fault fires only once, so the client's retry can succeed.
    ///
    /// Bytes are counted across all connections. If `bytes` is 0, the entire next response is lost.
    pub fn cut_reply_after(&self, bytes: usize) {
        self.change(|settings| settings.cut_after = Some(bytes));
    }

    /// Clears all faults, so that the relay forwards all traffic and accepts connections. The target is unchanged.
    ///
    /// # Panics
    ///
    /// Panics if no file descriptor is available to listen again after [`refuse`](Self::refuse).
    pub fn heal(&self) {
        self.heal_and(|_| {});
    }

    /// Heals the relay and applies `change` in one atomic update. If they were two updates, traffic that was being held
    /// back could pass between them.
    pub(crate) fn heal_and(&self, change: impl FnOnce(&mut Settings)) {
        let mut listener = lock(&self.shared.listener);
        if listener.is_none() {
            *listener = Some(self.shared.port.listen().expect("failed to listen on the relay's reserved port"));
        }
        self.change(|settings| {
            *settings = Settings {
                generation: settings.generation,
                reset_before: settings.reset_before,
                ..Settings::passing_to(settings.target)
            };
            change(settings);
        });
    }

    /// Returns the current counters.
    pub fn counts(&self) -> Counts {
        *self.shared.counts.borrow()
    }

    /// Waits until the counters satisfy the predicate `holds`, and returns them. Use this, for example, to wait for a
    /// request to reach the relay. There is no timeout.
    ///
    /// # Cancel safety
    ///
    /// Dropping the future has no side effects.
    pub async fn until(&self, mut holds: impl FnMut(&Counts) -> bool) -> Counts {
        let mut counts = self.shared.counts.subscribe();
        *counts.wait_for(|counts| holds(counts)).await.expect("the relay has the sender")
    }

    fn change(&self, change: impl FnOnce(&mut Settings)) {
        self.shared.settings.send_modify(change);
    }
}

impl Drop for Relay {
    fn drop(&mut self) {
        self.accepting.abort();
    }
}

/// Accepts and serves connections until this task is aborted. Aborting the task also closes its connections.
async fn accept(shared: Arc<Shared>) {
    let mut connections = JoinSet::new();
    let mut settings = shared.settings.subscribe();
    loop {
        tokio::select! {
            accepted = shared.accept() => match accepted {
                Ok((client, generation)) => {
                    connections.spawn(serve_connection(client, Arc::clone(&shared), generation));
                }
                // The process has too many open files. Retry shortly, since some of them may have been closed by then.
                Err(_) => tokio::time::sleep(Duration::from_millis(10)).await,
            },
            Some(_) = connections.join_next() => {}
            // `heal` may have restored the listener that `refuse` removed, so start a new `accept` call.
            _ = settings.changed() => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use std::os::fd::AsFd;

    use tokio::net::TcpStream;

    use super::*;

    #[tokio::test]
    async fn a_copy_of_the_listening_socket_prevents_neither_refusing_nor_healing() {
        let target = Port::reserve().unwrap();
        let relay = Relay::to(target.address()).await.unwrap();
        let _copy = lock(&relay.shared.listener).as_ref().unwrap().as_fd().try_clone_to_owned().unwrap();
        relay.refuse();
        let error = TcpStream::connect(relay.address()).await.unwrap_err();
        assert_eq!(error.kind(), io::ErrorKind::ConnectionRefused);
        relay.heal();
        assert_eq!(relay.shared.port.listen().unwrap_err().kind(), io::ErrorKind::AddrInUse);
    }
}
