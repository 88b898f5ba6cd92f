//! Forwards one client's connection, and applies the relay's faults to it.
use std::future::{pending, poll_fn};
use std::io;
use std::os::fd::AsFd;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::task::Poll;
use std::time::Duration;

use lock_core::internal::lock;
use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::net::sockopt::set_socket_linger;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::tcp::{ReadHalf, WriteHalf};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{mpsc, watch};
use tokio::time::{Instant, sleep_until};

use super::counts::{Counts, Traffic};
use super::flow::{Direction, Flow, Settings};
use super::port::Port;

/// The state that the relay and its connections share.
#[derive(Debug)]
pub(crate) struct Shared {
    pub(crate) port: Port,
    /// Absent while connections are refused. It is locked while accepting, so that a reset either finds a connection in
    /// the backlog, or notifies it.
    pub(crate) listener: Mutex<Option<TcpListener>>,
    pub(crate) settings: watch::Sender<Settings>,
    pub(crate) counts: watch::Sender<Counts>,
}

impl Shared {
    /// Accepts the next connection, and returns it with its generation. It is pending while there is no listener.
    pub(crate) async fn accept(&self) -> io::Result<(TcpStream, u64)> {
        poll_fn(|context| match &*lock(&self.listener) {
            None => Poll::Pending,
            Some(listener) => {
                listener.poll_accept(context).map_ok(|(client, _)| (client, self.settings.borrow().generation))
            }
        })
        .await
    }
}

/// The maximum number of bytes per read.
const CHUNK_SIZE: usize = 16 * 1024;

/// How many chunks the relay buffers per direction: enough to delay 1,000 messages per second by 1 s.
const MAX_BUFFERED_CHUNKS: usize = 1024;

/// How a connection ended.
enum End {
    /// Both sides have closed it.
    Closed,
    /// It broke, and both sides have to receive a reset.
    Reset,
}

/// A piece of a stream, or its end.
enum Piece {
    Bytes(Vec<u8>),
    Closing,
    Reset,
}

/// A piece, and the time at which the relay received it.
struct Arrival {
    at: Instant,
    piece: Piece,
}

impl Arrival {
    fn now(piece: Piece) -> Self {
        Self { at: Instant::now(), piece }
    }
}

/// Forwards one client's connection until it ends.
pub(crate) async fn serve_connection(mut client: TcpStream, shared: Arc<Shared>, generation: u64) {
    let _open = OpenConnection::new(&shared);
    let mut server = None;
    let mut settings = shared.settings.subscribe();
    let end = tokio::select! {
        biased;
        _ = settings.wait_for(|settings| generation < settings.reset_before) => End::Reset,
        end = forward(&shared, generation, &mut client, &mut server) => end,
    };
    if matches!(end, End::Reset) {
        reset_on_close(&client);
        if let Some(server) = &server {
            reset_on_close(server);
        }
        // Both sockets close before the connection stops counting as open.
        drop(client);
        drop(server);
    }
}

/// Connects the client to the server and forwards the traffic in both directions.
async fn forward(shared: &Shared, generation: u64, client: &mut TcpStream, connected: &mut Option<TcpStream>) -> End {
    let mut settings = shared.settings.subscribe();
    if settings.borrow().black_hole {
        wait_for_black_hole_to_end(&mut settings).await;
        if has_closed(client) {
            return End::Closed;
        }
    }
    let target = settings.borrow().target;
    let Ok(server) = TcpStream::connect(target).await else {
        wait_for_black_hole_to_end(&mut settings).await;
        return End::Reset;
    };
    let server = connected.insert(server);
    if client.set_nodelay(true).and(server.set_nodelay(true)).is_err() {
        return End::Reset;
    }
    let (from_client, to_client) = client.split();
    let (from_server, to_server) = server.split();
    let (requests, queued_requests) = mpsc::channel(MAX_BUFFERED_CHUNKS);
    let (responses, queued_responses) = mpsc::channel(MAX_BUFFERED_CHUNKS);
    let lane = |direction| Lane { shared, direction, generation, settings: shared.settings.subscribe() };
    let closings = AtomicUsize::new(0);
    tokio::select! {
        () = lane(Direction::ToServer).read(from_client, &requests) => End::Closed,
        () = lane(Direction::ToClient).read(from_server, &responses) => End::Closed,
        end = lane(Direction::ToServer).write(to_server, queued_requests, &responses, &closings) => end,
        end = lane(Direction::ToClient).write(to_client, queued_responses, &requests, &closings) => end,
    }
}

async fn wait_for_black_hole_to_end(settings: &mut watch::Receiver<Settings>) {
    settings.wait_for(|settings| !settings.black_hole).await.expect("the network has the sender");
}

/// Whether a client has closed its side, perhaps after it has sent something.
fn has_closed(client: &TcpStream) -> bool {
    #[cfg(target_os = "linux")]
    let mut state = [PollFd::new(client, PollFlags::RDHUP)];
    #[cfg(not(target_os = "linux"))]
    let mut state = [PollFd::new(client, PollFlags::HUP)];
    let polled = poll(&mut state, Some(&Timespec { tv_sec: 0, tv_nsec: 0 }));
    polled.is_ok_and(|ready| ready > 0)
}

/// One direction of one connection.
struct Lane<'a> {
    shared: &'a Shared,
    direction: Direction,
    generation: u64,
    settings: watch::Receiver<Settings>,
}

impl Lane<'_> {
    /// Reads the stream into `queue`. It never returns: [`write`](Self::write) handles the end of the stream.
    async fn read(self, mut from: ReadHalf<'_>, queue: &mpsc::Sender<Arrival>) {
        let mut buffer = vec![0; CHUNK_SIZE];
        let end = loop {
            match from.read(&mut buffer).await {
                Ok(0) => break Piece::Closing,
                Ok(length) => {
                    self.count(|traffic| {
                        traffic.chunks += 1;
                        traffic.bytes += length as u64;
                    });
                    let _ = queue.send(Arrival::now(Piece::Bytes(buffer[..length].to_vec()))).await;
                }
                Err(_) => break Piece::Reset,
            }
        };
        let _ = queue.send(Arrival::now(end)).await;
        pending().await
    }

    /// Forwards the pieces in `queue`, as the flow allows, until the connection ends.
    async fn write(
        mut self,
        mut to: WriteHalf<'_>,
        mut queue: mpsc::Receiver<Arrival>,
        reverse_queue: &mpsc::Sender<Arrival>,
        closings: &AtomicUsize,
    ) -> End {
        loop {
            let Some(Arrival { at, piece }) = queue.recv().await else { return pending().await };
            match piece {
                Piece::Bytes(bytes) => match self.deliver(at, &bytes, &mut to).await {
                    Ok(None) => {}
                    Ok(Some(end)) => return end,
                    // The sender gets the reset only after all data that is still queued for it.
                    Err(_) => drop(reverse_queue.send(Arrival::now(Piece::Reset)).await),
                },
                Piece::Closing => {
                    self.wait_to_forward_end(at).await;
                    let _ = to.shutdown().await;
                    let closed_before = closings.fetch_add(1, Ordering::Relaxed);
                    if closed_before == 1 {
                        return End::Closed;
                    }
                }
                Piece::Reset => {
                    self.wait_to_forward_end(at).await;
                    return End::Reset;
                }
            }
        }
    }

    /// Forwards or discards bytes. Returns how the connection ended, if it has to be cut within them.
    async fn deliver(&mut self, arrived: Instant, bytes: &[u8], to: &mut WriteHalf<'_>) -> io::Result<Option<End>> {
        let mut rest = bytes;
        let mut has_checked_cut = false;
        while !rest.is_empty() {
            if !self.wait_to_forward(arrived).await {
                self.count(|traffic| traffic.swallowed += rest.len() as u64);
                return Ok(None);
            }
            if !has_checked_cut && let Some(cut) = self.cut_within(rest.len()) {
                to.write_all(&rest[..cut]).await?;
                self.count(|traffic| traffic.delivered += cut as u64);
                return Ok(Some(End::Reset));
            }
            has_checked_cut = true;
            tokio::select! {
                biased;
                // The flow may have changed.
                _ = self.settings.changed() => {}
                written = to.write(rest) => {
                    let written = written?;
                    self.count(|traffic| traffic.delivered += written as u64);
                    rest = &rest[written..];
                }
            }
        }
        Ok(None)
    }

    /// Waits while the flow holds or delays data. Returns true if the data is to be forwarded, false if discarded.
    async fn wait_to_forward(&mut self, arrived: Instant) -> bool {
        loop {
            let flow = self.settings.borrow_and_update().flow(self.direction, self.generation);
            match flow {
                Flow::Pass => return true,
                Flow::Swallow => return false,
                Flow::Hold => self.wait_for_settings_change().await,
                Flow::Delay(by) => {
                    let due = arrived + by;
                    if due <= Instant::now() {
                        return true;
                    }
                    tokio::select! {
                        () = sleep_until(due) => {}
                        () = self.wait_for_settings_change() => {}
                    }
                }
            }
        }
    }

    /// Waits until the end of the stream may be forwarded. It is never discarded.
    async fn wait_to_forward_end(&mut self, arrived: Instant) {
        while !self.wait_to_forward(arrived).await {
            self.wait_for_settings_change().await;
        }
    }

    async fn wait_for_settings_change(&mut self) {
        self.settings.changed().await.expect("the network has the sender");
    }

    fn cut_within(&self, length: usize) -> Option<usize> {
        if self.direction != Direction::ToClient {
            return None;
        }
        let mut cut = None;
        self.shared.settings.send_if_modified(|settings| {
            cut = settings.cut_within(length);
            // No task waits for this change, so none is notified.
            false
        });
        cut
    }

    fn count(&self, count: impl FnOnce(&mut Traffic)) {
        self.shared.counts.send_modify(|counts| count(counts.traffic_mut(self.direction)));
    }
}

/// Counts a connection as open until it is dropped: its task may be aborted.
struct OpenConnection(Arc<Shared>);

impl OpenConnection {
    fn new(shared: &Arc<Shared>) -> Self {
        shared.counts.send_modify(|counts| {
            counts.connections += 1;
            counts.open += 1;
        });
        Self(Arc::clone(shared))
    }
}

impl Drop for OpenConnection {
    fn drop(&mut self) {
        self.0.counts.send_modify(|counts| counts.open -= 1);
    }
}

/// Makes a connection end in a reset when it's closed, so that the other side gets an error instead of the end of the
/// stream.
pub(crate) fn reset_on_close(socket: &impl AsFd) {
    // It can't fail on an open socket.
    let _ = set_socket_linger(socket, Some(Duration::ZERO));
}
