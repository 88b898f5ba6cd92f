//! A gRPC relay that makes the installed etcd differ in one respect, to imitate other versions and deployments.
use std::future::pending;
use std::net::SocketAddr;
use std::sync::LazyLock;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;

use http_body_util::combinators::BoxBody;
use http_body_util::{BodyExt, Empty};
use hyper::body::{Bytes, Incoming};
use hyper::client::conn::http2::{SendRequest, handshake};
use hyper::server::conn::http2::Builder;
use hyper::service::service_fn;
use hyper::{Request, Response};
use hyper_util::rt::{TokioExecutor, TokioIo};
use regex::bytes::Regex;
use tokio::net::{TcpListener, TcpStream};
use tonic::{Code, Status};

#[derive(Clone, Copy, Debug)]
pub(crate) enum Difference {
    /// Responses to `keys_only` reads have no lease, as in etcd 3.7.
    KeysOnlyWithoutLease,
    /// Requests whose path contains the first string fail with this code and message.
    Rejects(&'static str, Code, &'static str),
    /// Requests whose path contains this string are counted, and forwarded after a delay.
    Delays(&'static str, Duration, &'static AtomicUsize),
    /// The first `Authenticate` request sets the flag. Neither it nor any later request gets a response.
    HangsAtAuthentication(&'static AtomicBool),
    /// The first `Authenticate` request gets no response, and the next request reports an election. The number counts
    /// these steps.
    LosesAuthentication(&'static AtomicUsize),
    /// Watches are confirmed, but deliver no events.
    DropsWatchEvents,
}

/// Matches an encoded claim without a value: its key, three varint fields, and the tag of its lease.
static KEY_ONLY: LazyLock<Regex> =
    LazyLock::new(|| Regex::new(r"(?-u)(/[0-9a-f]{32}(?:[\x10\x18\x20][\x80-\xff]*[\x00-\x7f]){3})\x30").unwrap());

/// Starts a relay to `server` that lives as long as the runtime, and returns its address.
pub(crate) async fn relay(server: SocketAddr, difference: Difference) -> SocketAddr {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    let (upstream, driver) =
        handshake(TokioExecutor::new(), io(TcpStream::connect(server).await.unwrap())).await.unwrap();
    tokio::spawn(driver);
    tokio::spawn(async move {
        while let Ok((client, _)) = listener.accept().await {
            let upstream = upstream.clone();
            let service = service_fn(move |request| forward(upstream.clone(), request, difference));
            tokio::spawn(Builder::new(TokioExecutor::new()).serve_connection(io(client), service));
        }
    });
    address
}

fn io(socket: TcpStream) -> TokioIo<TcpStream> {
    socket.set_nodelay(true).unwrap();
    TokioIo::new(socket)
}

/// Returns when the request for `path` may be forwarded, which may be never, or the status to reject it with.
async fn intercept(path: &str, difference: Difference) -> Result<(), Status> {
    let is_authentication = path.ends_with("/Authenticate");
    match difference {
        Difference::Rejects(part, code, message) if path.contains(part) => return Err(Status::new(code, message)),
        Difference::Delays(part, delay, count) if path.contains(part) => {
            count.fetch_add(1, Ordering::Relaxed);
            tokio::time::sleep(delay).await;
        }
        Difference::HangsAtAuthentication(hangs) => {
            if is_authentication {
                hangs.store(true, Ordering::SeqCst);
            }
            if hangs.load(Ordering::SeqCst) {
                return pending().await;
            }
        }
        Difference::LosesAuthentication(step) => {
            let try_advance = |from| step.compare_exchange(from, from + 1, Ordering::SeqCst, Ordering::SeqCst).is_ok();
            let is_first_authentication = is_authentication && try_advance(0);
            if is_first_authentication {
                return pending().await;
            }
            let is_next_request = try_advance(1);
            if is_next_request {
                return Err(Status::unavailable("etcdserver: leader changed"));
            }
        }
        _ => {}
    }
    Ok(())
}

async fn forward(
    mut upstream: SendRequest<Incoming>,
    request: Request<Incoming>,
    difference: Difference,
) -> hyper::Result<Response<BoxBody<Bytes, hyper::Error>>> {
    if let Err(status) = intercept(request.uri().path(), difference).await {
        let response = status.into_http::<Empty<Bytes>>();
        return Ok(response.map(|body| body.map_err(|never| match never {}).boxed()));
    }
    let is_watch = request.uri().path().ends_with("/Watch");
    // In these tests, each message fits into one frame.
    let rewrite = move |message: Bytes| match difference {
        // The lease gets the tag of an unknown field, so that all lengths stay valid.
        Difference::KeysOnlyWithoutLease => KEY_ONLY.replace_all(&message, b"${1}\x78").into_owned().into(),
        Difference::DropsWatchEvents if is_watch && String::from_utf8_lossy(&message).contains("lock/") => Bytes::new(),
        _ => message,
    };
    let response = upstream.send_request(request).await?;
    Ok(response.map(|body| body.map_frame(move |frame| frame.map_data(rewrite)).boxed()))
}
