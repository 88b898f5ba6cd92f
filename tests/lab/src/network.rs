//! The state of a relay.
use std::future::poll_fn;
use std::io;
use std::sync::{Mutex, MutexGuard};
use std::task::Poll;

use lock_core::internal::lock;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;

use crate::{Counts, Port, Settings};

/// What the relay and its connections share.
#[derive(Debug)]
pub(crate) struct Network {
    pub(crate) port: Port,
    /// Absent while connections are refused. It is locked while accepting, so that a reset either finds a connection in
    /// the backlog, or notifies it.
    pub(crate) listener: Mutex<Option<TcpListener>>,
    pub(crate) settings: watch::Sender<Settings>,
    pub(crate) counts: watch::Sender<Counts>,
}

impl Network {
    pub(crate) fn listener(&self) -> MutexGuard<'_, Option<TcpListener>> {
        lock(&self.listener)
    }

    /// The next connection, with its age. It is pending while there's no listener.
    pub(crate) async fn next(&self) -> io::Result<(TcpStream, u64)> {
        poll_fn(|context| match &*self.listener() {
            None => Poll::Pending,
            Some(listener) => listener.poll_accept(context).map_ok(|(client, _)| (client, self.settings.borrow().age)),
        })
        .await
    }
}
