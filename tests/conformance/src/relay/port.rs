//! Reserves local ports for servers and relays.
use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;

use tokio::net::{TcpListener, TcpSocket};

/// How many connections may wait to be accepted. This is more than any test opens concurrently. If the system's limit
/// is lower, that limit applies instead.
const BACKLOG: u32 = 4096;

/// A port on 127.0.0.1 that is reserved for one listener until the last clone of this value is dropped.
///
/// The reservation is a socket that is bound but not listening. Linux does not assign a bound port as an ephemeral
/// port. However, a program can still listen on the port if it binds it explicitly with `SO_REUSEADDR`, as servers do.
/// The port therefore stays reserved before the server starts and while the server is down.
///
/// After the last clone is dropped, the port is kept from being assigned for another minute, since clients of the old
/// server may still try to reconnect.
///
/// Systems other than Linux do not let two sockets share a port in this way. On those systems, the port was unused when
/// it was chosen, but it is not reserved.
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

    /// Reserves two unused ports. The second port's number is the first port's number plus `distance`.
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
            // Set `SO_REUSEADDR` only after the bind. With the option set, the bind would succeed even on a port that
            // another test has reserved.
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

    /// Listens on the port. Fails with `AddrInUse` if another socket is already listening on it.
    #[doc(hidden)]
    pub fn listen(&self) -> io::Result<TcpListener> {
        bind_reusable(self.address)?.listen(BACKLOG)
    }
}

#[derive(Debug)]
struct Reservation(TcpSocket);

impl Drop for Reservation {
    /// Connects the socket to itself, so that closing the socket leaves the port in `TIME_WAIT`. For 60 s, Linux then
    /// does not assign the port to any process. Holding the port in this way needs no file descriptor.
    fn drop(&mut self) {
        if let Ok(address) = self.0.local_addr() {
            let _ = rustix::net::connect(&self.0, &address);
        }
    }
}

/// Returns a socket that is bound to `address`. Other sockets can bind to the same port, as long as only one socket
/// listens on it.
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
        // Linux chooses at random among about 7,000 ports. If it could reassign a dropped port, these 1,000 numbers
        // would contain dozens of duplicates.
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
