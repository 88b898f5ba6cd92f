//! Watermarks on servers that fail.
use lock_core::{Backend, ErrorKind};
use lock_lab::{Data, Server};

use crate::support::{claim, client, start};

pub(crate) async fn a_watermark_survives_a_rolling_restart_if_it_is_read_in_between() {
    let servers = start::<3>().await;
    let name = claim().name;
    let raise = async |to| client(servers.each_ref().map(Server::address)).raise_watermark(&name, to).await.unwrap();
    servers[2].kill().unwrap();
    assert_eq!(raise(7).await, 7);
    // Only the first server has it now, and the other two are a majority.
    servers[2].restart(Data::Lost).await.unwrap();
    for server in [&servers[1], &servers[0], &servers[2]] {
        server.restart(Data::Lost).await.unwrap();
        assert_eq!(raise(0).await, 7);
    }
}

pub(crate) async fn a_watermark_needs_a_majority_and_its_deletion_all_servers() {
    let servers = start::<3>().await;
    let name = claim().name;
    let backend = client(servers.each_ref().map(Server::address));
    backend.raise_watermark(&name, 7).await.unwrap();
    servers[0].kill().unwrap();
    let error = backend.clear_watermark(&name).await.unwrap_err();
    assert!(error.kind() == ErrorKind::Unavailable && error.to_string().contains("needs all servers"), "{error}");
    assert_eq!(backend.raise_watermark(&name, 0).await.unwrap(), 7);
    servers[1].kill().unwrap();
    assert_eq!(backend.raise_watermark(&name, 0).await.unwrap_err().kind(), ErrorKind::Unavailable);
}
