//! A TCP relay that adds a delay of less than 1 ms, which tokio's timer and so [`lock_lab::Relay`] cannot.
//!
//! It is a child process, so that its CPU time does not count as the client's.
use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::{Shutdown, SocketAddr, TcpListener, TcpStream};
use std::process::{Child, Command, Stdio};
use std::sync::mpsc;
use std::time::Duration;
use std::{env, thread};

use lock_core::Clock;

use crate::entry;

/// How long each request is delayed. The relay's own work and the loopback add to that.
const DELAY: Duration = Duration::from_micros(270);

pub(crate) struct DelayingRelay {
    pub(crate) address: SocketAddr,
    process: Child,
}

impl DelayingRelay {
    /// Starts this program with [`entry::WORKER`] and `target` as its arguments. It then has to call [`serve`].
    pub(crate) fn to(target: SocketAddr) -> Self {
        let mut command = Command::new(env::current_exe().unwrap());
        command.args([entry::WORKER, &target.to_string()]).stdin(Stdio::piped()).stdout(Stdio::piped());
        let mut process = command.spawn().unwrap();
        let address = BufReader::new(process.stdout.take().unwrap()).lines().next().unwrap().unwrap();
        Self { address: address.parse().unwrap(), process }
    }
}

impl Drop for DelayingRelay {
    fn drop(&mut self) {
        // This closes its stdin first.
        self.process.wait().unwrap();
    }
}

/// Prints the relay's address, and forwards connections until stdin is closed.
pub(crate) fn serve(target: SocketAddr) {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    println!("{}", listener.local_addr().unwrap());
    thread::spawn(move || {
        listener.incoming().for_each(|client| forward(client.unwrap(), TcpStream::connect(target).unwrap()));
    });
    io::copy(&mut io::stdin(), &mut io::sink()).unwrap();
}

/// Delays overlap, so they do not limit the throughput.
fn forward(client: TcpStream, server: TcpStream) {
    let [mut from_client, mut from_server] = [&client, &server].map(|stream| {
        stream.set_nodelay(true).unwrap();
        stream.try_clone().unwrap()
    });
    let (sender, delayed) = mpsc::channel();
    thread::spawn(move || {
        let clock = Clock::system();
        let mut buffer = vec![0; 1 << 16];
        while let Ok(length @ 1..) = from_client.read(&mut buffer) {
            let _ = sender.send((clock.now() + DELAY, buffer[..length].to_vec()));
        }
    });
    thread::spawn(move || {
        let clock = Clock::system();
        for (due, data) in delayed {
            #[expect(clippy::disallowed_methods, reason = "this thread has no runtime")]
            thread::sleep(due.since(clock.now()));
            let _ = (&server).write_all(&data);
        }
        server.shutdown(Shutdown::Both)
    });
    thread::spawn(move || {
        let mut buffer = vec![0; 1 << 16];
        while let Ok(length @ 1..) = from_server.read(&mut buffer) {
            let _ = (&client).write_all(&buffer[..length]);
        }
    });
}
