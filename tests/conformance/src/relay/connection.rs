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
    /// The listening socket, or `None` while connections are refused.
    ///
    /// Both `accept` and `Relay::reset` hold this mutex, so a reset cannot miss a connection. Either the connection is
    /// still in the backlog, where `Relay::reset` finds it, or it already has a generation, and its task sees the
    /// change to `reset_before`.
    pub(crate) listener: Mutex<Option<TcpListener>>,
    pub(crate) settings: watch::Sender<Settings>,
    pub(crate) counts: watch::Sender<Counts>,
}

impl Shared {
    /// Accepts the next connection, and returns it with its generation. The future stays pending while there is no
    /// listener.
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
    /// Both sides have closed the connection.
    Closed,
    /// The connection broke, and both sides have to receive a reset.
    Reset,
}

/// How the delivery of a chunk of bytes ended.
enum Delivery {
    /// Every byte was forwarded or discarded, and the connection continues.
    Complete,
    /// The chunk was truncated by `Relay::cut_reply_after`, so the connection has to be reset.
    Cut,
}

/// What the current flow does with a piece once the piece is no longer held or delayed.
#[derive(PartialEq, Eq)]
enum Verdict {
    Forward,
    Discard,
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
        // Close both sockets now, before dropping `_open` stops counting the connection as open.
        drop(client);
        drop(server);
    }
}

/// Connects the client to the server and forwards the traffic in both directions.
///
/// The socket to the server is stored in `server_slot`, so that the caller can reset it even after cancelling this
/// future.
async fn forward(shared: &Shared, generation: u64, client: &mut TcpStream, server_slot: &mut Option<TcpStream>) -> End {
    let mut settings = shared.settings.subscribe();
    if settings.borrow().black_hole {
        wait_for_black_hole_to_end(&mut settings).await;
        if has_closed(client) {
            return End::Closed;
        }
    }
    let target = settings.borrow().target;
    let Ok(server) = TcpStream::connect(target).await else {
        // A black hole blocks resets too.
        wait_for_black_hole_to_end(&mut settings).await;
        return End::Reset;
    };
    let server = server_slot.insert(server);
    if client.set_nodelay(true).and(server.set_nodelay(true)).is_err() {
        return End::Reset;
    }
    let (from_client, to_client) = client.split();
    let (from_server, to_server) = server.split();
    let (requests, queued_requests) = mpsc::channel(MAX_BUFFERED_CHUNKS);
    let (responses, queued_responses) = mpsc::channel(MAX_BUFFERED_CHUNKS);
    let lane = |direction| Lane { shared, direction, generation, settings: shared.settings.subscribe() };
    let closed_lanes = AtomicUsize::new(0);
    tokio::select! {
        () = lane(Direction::ToServer).read(from_client, &requests) => End::Closed,
        () = lane(Direction::ToClient).read(from_server, &responses) => End::Closed,
        end = lane(Direction::ToServer).write(to_server, queued_requests, &responses, &closed_lanes) => end,
        end = lane(Direction::ToClient).write(to_client, queued_responses, &requests, &closed_lanes) => end,
    }
}

async fn wait_for_black_hole_to_end(settings: &mut watch::Receiver<Settings>) {
    settings.wait_for(|settings| !settings.black_hole).await.expect("the network has the sender");
}

/// Returns whether the client has closed its side of the connection, even if data that it sent is still unread.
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
    /// Reads the stream into `queue`. This method never returns, not even at the end of the stream: it queues the end
    /// for [`write`](Self::write) to handle.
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
    ///
    /// `reverse_queue` is the queue of the opposite lane. `closed_lanes` counts how many of the connection's two lanes
    /// have forwarded a close.
    async fn write(
        mut self,
        mut to: WriteHalf<'_>,
        mut queue: mpsc::Receiver<Arrival>,
        reverse_queue: &mpsc::Sender<Arrival>,
        closed_lanes: &AtomicUsize,
    ) -> End {
        loop {
            let Some(Arrival { at, piece }) = queue.recv().await else { return pending().await };
            match piece {
                Piece::Bytes(bytes) => match self.deliver(at, &bytes, &mut to).await {
                    Ok(Delivery::Complete) => {}
                    Ok(Delivery::Cut) => return End::Reset,
                    Err(_write_error) => {
                        // The receiver's socket is broken. Queue a reset on the opposite lane, so that the sender gets
                        // the reset only after all data that is still on its way to the sender.
                        let _ = reverse_queue.send(Arrival::now(Piece::Reset)).await;
                    }
                },
                Piece::Closing => {
                    self.wait_to_forward_end(at).await;
                    let _ = to.shutdown().await;
                    let lanes_closed_before = closed_lanes.fetch_add(1, Ordering::Relaxed);
                    let is_other_lane_closed = lanes_closed_before == 1;
                    if is_other_lane_closed {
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

    /// Forwards or discards `bytes`, as the flow dictates. Returns an error if writing to the socket fails.
    async fn deliver(&mut self, arrived: Instant, bytes: &[u8], to: &mut WriteHalf<'_>) -> io::Result<Delivery> {
        let mut rest = bytes;
        let mut has_checked_cut = false;
        while !rest.is_empty() {
            let verdict = self.wait_for_verdict(arrived).await;
            if verdict == Verdict::Discard {
                self.count(|traffic| traffic.swallowed += rest.len() as u64);
                return Ok(Delivery::Complete);
            }
            // A chunk counts towards the cut only once, even if it takes several writes.
            if !has_checked_cut {
                has_checked_cut = true;
                let cut_offset = self.count_towards_cut(rest.len());
                if let Some(offset) = cut_offset {
                    to.write_all(&rest[..offset]).await?;
                    self.count(|traffic| traffic.delivered += offset as u64);
                    return Ok(Delivery::Cut);
                }
            }
            tokio::select! {
                biased;
                // The flow may have changed, so check it again before writing more.
                _ = self.settings.changed() => {}
                written = to.write(rest) => {
                    let written = written?;
                    self.count(|traffic| traffic.delivered += written as u64);
                    rest = &rest[written..];
                }
            }
        }
        Ok(Delivery::Complete)
    }

    /// Waits while the flow holds or delays a piece that the relay received at the time `arrived`.
    async fn wait_for_verdict(&mut self, arrived: Instant) -> Verdict {
        loop {
            let flow = self.settings.borrow_and_update().flow(self.direction, self.generation);
            match flow {
                Flow::Pass => return Verdict::Forward,
                Flow::Swallow => return Verdict::Discard,
                Flow::Hold => self.wait_for_settings_change().await,
                Flow::Delay(delay) => {
                    let due = arrived + delay;
                    if due <= Instant::now() {
                        return Verdict::Forward;
                    }
                    tokio::select! {
                        () = sleep_until(due) => {}
                        () = self.wait_for_settings_change() => {}
                    }
                }
            }
        }
    }

    /// Waits until the flow lets the end of the stream through. The end is never discarded: while the flow discards
    /// data, the end is held back.
    async fn wait_to_forward_end(&mut self, arrived: Instant) {
        while self.wait_for_verdict(arrived).await == Verdict::Discard {
            self.wait_for_settings_change().await;
        }
    }

    async fn wait_for_settings_change(&mut self) {
        self.settings.changed().await.expect("the network has the sender");
    }

    /// Counts the next `length` bytes towards the relay's pending cut, if this lane carries responses. If the cut falls
    /// within those bytes, returns how many of them to forward before the reset.
    fn count_towards_cut(&self, length: usize) -> Option<usize> {
        if self.direction != Direction::ToClient {
            return None;
        }
        let mut cut = None;
        self.shared.settings.send_if_modified(|settings| {
            cut = settings.count_towards_cut(length);
            // Report the settings as unmodified. No task waits for this change, so none needs to be woken.
            false
        });
        cut
    }

    fn count(&self, count: impl FnOnce(&mut Traffic)) {
        self.shared.counts.send_modify(|counts| count(counts.traffic_mut(self.direction)));
    }
}

/// Counts a connection as open until this value is dropped. A drop guard keeps the count correct even if the
/// connection's task is aborted.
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
    // Setting this option cannot fail on an open socket.
    let _ = set_socket_linger(socket, Some(Duration::ZERO));
}
