//! The sessions with which a client checks a server. If it cannot close one, that lasts for its whole timeout.
use std::net::SocketAddr;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use lock_core::{Backend, Level};
use lock_lab::{USUAL_TTL, acquires, soon};
use tokio::io::{AsyncReadExt, AsyncWriteExt, copy_bidirectional};
use tokio::net::{TcpListener, TcpStream};

use crate::support::{Ensemble, backend, claim};

const MINUTE: Duration = Duration::from_secs(60);

/// A server that allows sessions of a day, behind two ports that record what clients request.
struct Recorded {
    ensemble: Ensemble,
    backend: lock_zookeeper::ZooKeeperBackend,
    timeouts: Arc<Mutex<Vec<Duration>>>,
}

impl Recorded {
    async fn start() -> Self {
        let ensemble = Ensemble::start_with("maxSessionTimeout=86400000\n").await;
        let timeouts = Arc::new(Mutex::new(Vec::new()));
        let mut addresses = Vec::new();
        for _ in 0..2 {
            let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
            addresses.push(listener.local_addr().unwrap());
            tokio::spawn(record_and_forward(listener, ensemble.servers[0].address(), Arc::clone(&timeouts)));
        }
        Self { ensemble, backend: backend(addresses), timeouts }
    }

    fn longest(&self) -> Duration {
        *self.timeouts.lock().unwrap().iter().max().unwrap()
    }
}

/// Forwards each connection to `server`, and records the session timeout in its connect request.
async fn record_and_forward(listener: TcpListener, server: SocketAddr, timeouts: Arc<Mutex<Vec<Duration>>>) {
    while let Ok((mut client, _)) = listener.accept().await {
        // The length, the protocol version and the last zxid precede the timeout.
        let mut head = [0; 16];
        let Ok(_) = client.read_exact(&mut head).await else { continue };
        let Ok(millis) = client.read_u32().await else { continue };
        timeouts.lock().unwrap().push(Duration::from_millis(millis.into()));
        tokio::spawn(async move {
            let mut upstream = TcpStream::connect(server).await?;
            upstream.write_all(&[&head[..], &millis.to_be_bytes()].concat()).await?;
            copy_bidirectional(&mut client, &mut upstream).await
        });
    }
}

pub(crate) async fn no_probe_is_longer_than_a_minute_or_than_the_ttl_needs() {
    let recorded = Recorded::start().await;
    acquires(&recorded.backend, &mut claim("a")).await;
    recorded.backend.preflight(USUAL_TTL).await;
    assert_eq!(recorded.longest(), MINUTE);

    let mut long = claim("b");
    long.ttl = MINUTE * 60;
    assert_eq!(acquires(&recorded.backend, &mut long).await.ttl, long.ttl);
    let findings = recorded.backend.preflight(long.ttl).await;
    assert!(findings.iter().any(|finding| finding.check == "ttl" && finding.level == Level::Good), "{findings:?}");
    assert_eq!(recorded.longest().as_secs(), 100 * 60);
}

/// The server opens a session for each of these requests when it resumes, and no client closes them.
pub(crate) async fn an_unresponsive_server_is_sent_only_short_timeouts() {
    let recorded = Recorded::start().await;
    let mut long = claim("a");
    long.ttl = MINUTE * 60;
    acquires(&recorded.backend, &mut long).await;
    recorded.ensemble.servers[0].stop().unwrap();
    recorded.timeouts.lock().unwrap().clear();
    // The holder reconnects, and the checks survey the servers.
    let (findings, _) =
        soon(async { tokio::join!(recorded.backend.preflight(long.ttl), recorded.backend.extend(&long)) }).await;
    assert!(findings[0].error.is_some(), "{findings:?}");
    assert_eq!(recorded.longest(), MINUTE);
}
