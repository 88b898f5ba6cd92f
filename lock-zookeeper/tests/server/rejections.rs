//! The server creates a claim's znode, and rejects the listing that was sent with the create.
use std::io;
use std::net::SocketAddr;
use std::ops::Range;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};

use lock_core::{Backend, ErrorKind};
use lock_lab::acquires;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use zookeeper_client::{Acl, Acls, AuthId, CreateMode, Permission};

use crate::support::{Ensemble, backend, claim};

// The fields in the header of a request or a response.
const REQUEST_ID: Range<usize> = 0..4;
const OPCODE: Range<usize> = 4..8;
const ERROR_CODE: Range<usize> = 12..16;

const SUCCESS: [u8; 4] = 0_i32.to_be_bytes();
const GET_CHILDREN: [u8; 4] = 8_i32.to_be_bytes();
const THROTTLED: [u8; 4] = (-127_i32).to_be_bytes();

/// Forwards packets, and lets `edit` change all but the handshake.
async fn forward(
    mut from: impl AsyncRead + Unpin,
    mut to: impl AsyncWrite + Unpin,
    edit: impl Fn(&mut Vec<u8>),
) -> io::Result<()> {
    let mut is_handshake = true;
    loop {
        let mut packet = vec![0; from.read_u32().await? as usize];
        from.read_exact(&mut packet).await?;
        if !is_handshake {
            edit(&mut packet);
        }
        is_handshake = false;
        to.write_all(&[&(packet.len() as u32).to_be_bytes(), &packet[..]].concat()).await?;
    }
}

/// Starts a proxy that reports the next `remaining` successful listings as throttled, as an overloaded server does.
async fn throttle(server: SocketAddr, remaining: Arc<AtomicUsize>) -> SocketAddr {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    tokio::spawn(async move {
        loop {
            let (client, _) = listener.accept().await.unwrap();
            let (from_client, to_client) = client.into_split();
            let Ok((from_server, to_server)) = TcpStream::connect(server).await.map(TcpStream::into_split) else {
                return;
            };
            let listing = Mutex::new(Vec::new());
            let requests = forward(from_client, to_server, |request| {
                if request[OPCODE] == GET_CHILDREN {
                    *listing.lock().unwrap() = request[REQUEST_ID].to_vec();
                }
            });
            let responses = forward(from_server, to_client, |response| {
                let is_listing = response[REQUEST_ID] == *listing.lock().unwrap();
                if !is_listing || response[ERROR_CODE] != SUCCESS {
                    return;
                }
                let decremented =
                    remaining.try_update(Ordering::SeqCst, Ordering::SeqCst, |count| count.checked_sub(1));
                if decremented.is_ok() {
                    response.splice(ERROR_CODE.start.., THROTTLED);
                }
            });
            let _ = tokio::try_join!(requests, responses);
        }
    });
    address
}

pub(crate) async fn a_new_name_needs_no_listing() {
    let ensemble = Ensemble::start().await;
    let remaining = Arc::new(AtomicUsize::new(usize::MAX));
    let backend = backend([throttle(ensemble.servers[0].address(), Arc::clone(&remaining)).await]);
    let grant = acquires(&backend, &mut claim("a")).await;
    assert_eq!(remaining.load(Ordering::SeqCst), usize::MAX);
    let holder = ensemble.backend().inspect(&claim("a").name).await.unwrap().unwrap();
    assert_eq!(holder.token, Some(grant.token));
}

pub(crate) async fn a_throttled_listing_is_retried_or_reports_a_possible_effect() {
    let ensemble = Ensemble::start().await;
    let remaining = Arc::new(AtomicUsize::new(usize::MAX));
    let backend = backend([throttle(ensemble.servers[0].address(), Arc::clone(&remaining)).await]);
    // An acquire lists the queue only if the lock has a znode.
    for path in ["/lock/a", "/lock/b"] {
        ensemble.plain.mkdir(path, &CreateMode::Persistent.with_acls(Acls::anyone_all())).await.unwrap();
    }
    let mut first = claim("a");
    let error = backend.try_acquire(&first).await.unwrap_err();
    assert!(!error.had_no_effect() && error.to_string().contains("throttled"), "{error}");
    first.unsure = true;
    for mut claim in [first, claim("b")] {
        remaining.store(2, Ordering::SeqCst);
        acquires(&backend, &mut claim).await;
        assert_eq!(remaining.load(Ordering::SeqCst), 0);
        assert_eq!(ensemble.znodes(claim.name.as_str()).await.len(), 1);
    }
}

pub(crate) async fn a_denied_listing_reports_whether_it_left_a_znode() {
    let ensemble = Ensemble::start().await;
    let backend = ensemble.backend();
    for (name, permission, left) in [("a", Permission::CREATE | Permission::DELETE, 0), ("b", Permission::CREATE, 1)] {
        let path = format!("/lock/{name}");
        ensemble.plain.mkdir(&path, &CreateMode::Persistent.with_acls(Acls::anyone_all())).await.unwrap();
        let acl = [Acl::new(permission | Permission::ADMIN, AuthId::anyone())];
        ensemble.plain.set_acl(&path, &acl, None).await.unwrap();
        let mut claim = claim(name);
        claim.may_queue = true;
        let error = backend.try_acquire(&claim).await.unwrap_err();
        assert_eq!(error.kind(), ErrorKind::Denied);
        let (_, stat) = ensemble.plain.get_acl(&path).await.unwrap();
        assert_eq!(stat.num_children, left);
        assert_eq!(error.had_no_effect(), left == 0);
    }
}
