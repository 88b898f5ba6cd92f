use std::sync::atomic::{AtomicBool, Ordering};

use lock_core::FencingToken;
use lock_lab::Server;
use zookeeper_client::{Acls, CreateMode};

use crate::fencing::tokens;

/// Updates a znode whose data starts with the last writer's token. Returns `false` if `token` is stale.
async fn replace(
    zookeeper: &zookeeper_client::Client,
    node: &str,
    token: FencingToken,
    change: impl Fn(&str) -> String,
) -> Result<bool, zookeeper_client::Error> {
    loop {
        let (data, found) = zookeeper.get_data(node).await?;
        let data = String::from_utf8_lossy(&data);
        let (newest, old) = data.split_once(' ').unwrap_or(("", &data));
        if newest > token.to_padded().as_str() {
            return Ok(false);
        }
        let new = format!("{} {}", token.to_padded(), change(old));
        match zookeeper.set_data(node, new.as_bytes(), Some(found.version)).await {
            // Another client wrote after the read, so retry.
            Err(zookeeper_client::Error::BadVersion) => {}
            written => return written.map(|_| true),
        }
    }
}

pub(crate) async fn a_node_refuses_late_writes() {
    let [server] = Server::start_together(|[a, b, c]| lock_lab::zookeeper([a], [b], [c])).await.unwrap();
    let zookeeper = zookeeper_client::Client::connect(&server.address().to_string()).await.unwrap();
    zookeeper.create("/order", b"0", &CreateMode::Persistent.with_acls(Acls::anyone_all())).await.unwrap();
    let [old, new] = tokens();

    assert!(replace(&zookeeper, "/order", old, |old| format!("{old}, 1")).await.unwrap());
    // The old holder writes between the new one's read and its write. The new one reads again.
    let was_late = AtomicBool::new(false);
    let other = zookeeper.clone();
    let late = || {
        if !was_late.swap(true, Ordering::Relaxed) {
            let late = replace(&other, "/order", old, |old| format!("{old}, late"));
            tokio::task::block_in_place(|| tokio::runtime::Handle::current().block_on(late)).unwrap();
        }
    };
    let changed = replace(&zookeeper, "/order", new, |old| {
        late();
        format!("{old}, 2")
    });
    assert!(changed.await.unwrap());
    assert!(!replace(&zookeeper, "/order", old, |_| "too late".to_owned()).await.unwrap());
    let (data, _) = zookeeper.get_data("/order").await.unwrap();
    assert_eq!(String::from_utf8(data).unwrap(), format!("{} 0, 1, late, 2", new.to_padded()));
}
