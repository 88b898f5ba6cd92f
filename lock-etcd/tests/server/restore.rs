//! What a snapshot restore does to fencing tokens. `docs/backends/etcd.md` has the remedy.
use std::fs;

use lock_core::{Backend, ErrorKind, FencingToken, LockClient};
use lock_lab::{Data, acquires, soon};
use tokio::process::Command;

use crate::support::{Etcd, claim};

const BUMP: u64 = 1_000_000_000;

async fn run(etcd: &Etcd, command: &str) {
    let mut words = command.split_whitespace();
    let mut program = Command::new(words.next().unwrap());
    let output = program.args(words).current_dir(etcd.servers[0].directory()).output().await.unwrap();
    assert!(output.status.success(), "{command}: {output:?}");
}

async fn save(etcd: &Etcd) {
    run(etcd, &format!("etcdctl --endpoints {} snapshot save backup", etcd.servers[0].address())).await;
}

async fn restore(etcd: &Etcd, flags: &str) {
    let tool = if etcd.version().await < [3, 5, 0] { "etcdctl" } else { "etcdutl" };
    let members = etcd.plain.cluster_client().member_list().await.unwrap();
    let peer = &members.members()[0].peer_urls()[0];
    let member = format!("--name {peer} --initial-cluster {peer}={peer} --initial-advertise-peer-urls {peer}");
    let server = &etcd.servers[0];
    server.kill().unwrap();
    fs::remove_dir_all(server.directory().join("data")).unwrap();
    run(etcd, &format!("{tool} snapshot restore backup --data-dir data {member} {flags}")).await;
    server.restart(Data::Kept).await.unwrap();
}

async fn next_token(client: &LockClient) -> FencingToken {
    let guard = soon(client.lock("a").acquire()).await.unwrap();
    guard.release().await.unwrap();
    guard.token()
}

pub(crate) async fn tokens_repeat_after_a_restore_unless_they_are_raised() {
    let etcd = Etcd::start().await;
    let backend = etcd.backend();
    let mut released = claim("released");
    acquires(&backend, &mut released).await;
    save(&etcd).await;
    let client = etcd.client();
    let first = next_token(&client).await;
    for _ in 0..98 {
        next_token(&client).await;
    }
    let last = next_token(&client).await;
    backend.release(&released).await.unwrap();

    restore(&etcd, "").await;
    let repeated = next_token(&etcd.client()).await;
    println!("tokens after the snapshot: {first} to {last}; after the restore: {repeated}");
    assert!(repeated < last);
    assert_eq!(client.lock("a").acquire().await.unwrap_err().kind(), ErrorKind::TokenRegression);
    assert_eq!(backend.inspect(&released.name).await.unwrap().unwrap().token, released.token);

    let with_offset = LockClient::builder(etcd.backend()).token_offset(BUMP).build();
    assert!(next_token(&with_offset).await > last);

    if etcd.version().await >= [3, 5, 10] {
        restore(&etcd, &format!("--bump-revision {BUMP} --mark-compacted")).await;
        let bumped = next_token(&etcd.client()).await;
        println!("after a restore with --bump-revision: {bumped}");
        assert!(last < bumped && bumped < next_token(&client).await);
    }
}
