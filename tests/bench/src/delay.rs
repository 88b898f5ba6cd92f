//! A relay that adds a round trip. The relay of the tests cannot add 1 ms, since that is the resolution of tokio's
//! timer. This one uses threads, and delays each response by the whole round trip.
use std::io::{self, Read, Write};
use std::net::{Ipv4Addr, Shutdown, SocketAddr, TcpListener, TcpStream};
use std::sync::mpsc;
use std::thread;
use std::time::Duration;

use tokio::time::Instant;

use crate::turns::median;

struct Chunk {
    due: Instant,
    bytes: Vec<u8>,
}

/// Starts a relay to `server`, and returns its address. It runs until the process exits.
pub(crate) fn start(server: SocketAddr, round_trip: Duration) -> SocketAddr {
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).unwrap();
    let address = listener.local_addr().unwrap();
    thread::spawn(move || {
        for client in listener.incoming().flatten() {
            // If the server has stopped, the client's connection is closed.
            let _ = forward(client, server, round_trip);
        }
    });
    address
}

#[expect(clippy::disallowed_methods, reason = "the thread that sleeps does nothing else")]
fn forward(mut client: TcpStream, server: SocketAddr, round_trip: Duration) -> io::Result<()> {
    let mut server = TcpStream::connect(server)?;
    client.set_nodelay(true)?;
    server.set_nodelay(true)?;
    let mut from_client = client.try_clone()?;
    let mut to_server = server.try_clone()?;
    thread::spawn(move || {
        let mut buffer = [0; 1 << 16];
        while let Ok(length @ 1..) = from_client.read(&mut buffer)
            && to_server.write_all(&buffer[..length]).is_ok()
        {}
        let _ = to_server.shutdown(Shutdown::Write);
    });

    let (sender, chunks) = mpsc::channel();
    thread::spawn(move || {
        let mut buffer = [0; 1 << 16];
        while let Ok(length @ 1..) = server.read(&mut buffer)
            && sender.send(Chunk { due: Instant::now() + round_trip, bytes: buffer[..length].to_vec() }).is_ok()
        {
        }
    });
    thread::spawn(move || {
        for Chunk { due, bytes } in chunks {
            thread::sleep(due.saturating_duration_since(Instant::now()));
            if client.write_all(&bytes).is_err() {
                break;
            }
        }
        let _ = client.shutdown(Shutdown::Both);
    });
    Ok(())
}

/// Returns the median time in which a server that only echoes responds through a relay.
pub(crate) fn measure(round_trip: Duration) -> Duration {
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).unwrap();
    let mut client = TcpStream::connect(start(listener.local_addr().unwrap(), round_trip)).unwrap();
    thread::spawn(move || {
        let (connection, _) = listener.accept().unwrap();
        let _ = io::copy(&mut &connection, &mut &connection);
    });
    let echo = |_| {
        let started = Instant::now();
        client.write_all(b"x").unwrap();
        client.read_exact(&mut [0]).unwrap();
        started.elapsed().as_secs_f64()
    };
    Duration::from_secs_f64(median((0..21).map(echo)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_response_arrives_no_earlier_than_the_round_trip() {
        let round_trip = Duration::from_millis(3);
        assert!(measure(round_trip) >= round_trip);
    }
}
