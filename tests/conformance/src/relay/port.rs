//! Reserves local ports for servers and relays.
use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;

use tokio::net::{TcpListener, TcpSocket};

/// How many connections may wait to be accepted: more than any test opens concurrently. The system's limit applies if
/// it is lower.
const BACKLOG: u32 = 4096;

/// A port on 127.0.0.1 that is reserved for one listener until the last clone of this value is dropped.
///
/// The reservation is a socket that is bound but not listening. Linux does not assign a bound port as an ephemeral
/// port, but a program that binds it explicitly with `SO_REUSEADDR`, as servers do, can still listen on it. The port
/// therefore stays reserved before the server starts and while it is down. Afterwards it is not assigned for another
/// minute, since clients of the old server may still try to reconnect.
///
/// Other systems do not let two sockets share a port in this way, so there it is only an unused port.
#[derive(Clone, Debug)]
pub struct Port {
    _reservation: Option<Arc<Reservation>>,
    address: SocketAddr,
}

impl Port {
    /// Reserves an unused port.
    ///
    /// # Errors
    ///
    /// Returns the OS error if no port or file descriptor is available.
    pub fn reserve() -> io::Result<Self> {
        Self::reserved_by(bind_reusable(SocketAddr::from((Ipv4Addr::LOCALHOST, 0)))?)
    }

    fn reserved_by(socket: TcpSocket) -> io::Result<Self> {
        let address = socket.local_addr()?;
        let reservation = if cfg!(target_os = "linux") { Some(Arc::new(Reservation(socket))) } else { None };
        Ok(Self { _reservation: reservation, address })
    }

    /// Reserves two unused ports, of which the second is `distance` higher.
    #[doc(hidden)]
    pub fn reserve_pair(distance: u16) -> io::Result<(Self, Self)> {
        loop {
            let first = Self::reserve()?;
            let Some(number) = first.number().checked_add(distance) else { continue };
            let address = SocketAddr::from((Ipv4Addr::LOCALHOST, number));
            let reservation = TcpSocket::new_v4()?;
            match reservation.bind(address) {
                Err(error) if error.kind() == io::ErrorKind::AddrInUse => continue,
                result => result?,
            }
            // Setting this earlier would let the bind succeed on a port that another test has reserved.
            reservation.set_reuseaddr(true)?;
            return Ok((first, Self::reserved_by(reservation)?));
        }
    }

    /// Returns the port number.
    pub fn number(&self) -> u16 {
        self.address.port()
    }

    /// Returns the socket address of this port.
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// Listens on the port. It fails with `AddrInUse` if another socket does.
    #[doc(hidden)]
    pub fn listen(&self) -> io::Result<TcpListener> {
        bind_reusable(self.address)?.listen(BACKLOG)
    }
}

#[derive(Debug)]
struct Reservation(TcpSocket);

impl Drop for Reservation {
    /// Connects the socket to itself. Closing it then leaves the port in `TIME_WAIT`, which keeps Linux from assigning
    /// it to any process for 60 s, and needs no file descriptor.
    fn drop(&mut self) {
        if let Ok(address) = self.0.local_addr() {
            let _ = rustix::net::connect(&self.0, &address);
        }
    }
}

/// A bound socket that lets another one bind to the same port, as long as only one of them listens.
fn bind_reusable(address: SocketAddr) -> io::Result<TcpSocket> {
    let socket = TcpSocket::new_v4()?;
    socket.set_reuseaddr(true)?;
    socket.bind(address)?;
    Ok(socket)
}

#[cfg(test)]
mod tests {
    use std::collections::HashSet;

    use super::*;

    #[tokio::test]
    async fn a_dropped_port_is_not_assigned_again() {
        // Linux chooses among about 7,000 ports at random, so it would repeat dozens of these.
        let numbers = HashSet::<u16>::from_iter((0..1000).map(|index| {
            let port = Port::reserve().unwrap();
            // A server may still be listening when its port is dropped.
            let _listener = if index % 2 == 0 { Some(port.listen().unwrap()) } else { None };
            let number = port.number();
            drop(port);
            number
        }));
        assert_eq!(numbers.len(), 1000);
    }
}
