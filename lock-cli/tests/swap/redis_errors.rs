//! Errors and doctor name the real cause on Redis.
use std::net::SocketAddr;

use lock_lab::{Server, redis};
use tokio::io::{AsyncReadExt, AsyncWriteExt, copy};
use tokio::net::{TcpListener, TcpStream};

use super::add_replica;
use crate::support::service::redis_command;
use crate::support::shell::Shell;

const DOCTOR: &str = r#"lockctl doctor --url "$1""#;

async fn start() -> (Server, String, Shell) {
    let server = Server::start(redis).await.unwrap();
    let url = format!("redis://{}", server.address());
    (server, url, Shell::new())
}

pub(super) async fn doctor_does_not_say_that_locks_work_during_a_delay() {
    let (_server, url, shell) = start().await;
    let url = format!("{url}?lock_delay=1h");
    let verdict = "but no lock can be acquired at present.\n";
    shell.expect(DOCTOR, &url, 1, verdict).await;
    shell.acquire(&url, 69, "(first use, or a restart, flush or failover)").await;
    shell.expect(DOCTOR, &url, 1, verdict).await;
}

pub(super) async fn a_backup_is_named_as_the_cause_of_a_lock_delay() {
    let (server, url, shell) = start().await;
    shell.expect(r#"lockctl run --url "$1?lock_delay=2s" job true"#, &url, 0, "first use").await;
    redis_command(&server, "CONFIG SET repl-diskless-sync-delay 0").await;
    shell.expect("redis-cli -u \"$1\" --rdb backup.rdb", &url, 0, "").await;
    // Both the request that starts the delay and a later one name it.
    let url = format!("{url}?lock_delay=1h");
    for _ in 0..2 {
        shell.expect(DOCTOR, &url, 1, "as after a backup").await;
        assert!(!shell.acquire(&url, 69, "as after a backup").await.contains("restart"));
    }
    redis_command(&server, "FLUSHALL").await;
    assert!(!shell.acquire(&url, 69, "flush").await.contains("backup"));
}

pub(super) async fn doctor_warns_of_a_writable_replica() {
    let (primary, url, shell) = start().await;
    let _replica = add_replica(&primary, 1).await;
    shell.expect(DOCTOR, &url, 0, "after a failover, this server rejects writes").await;
    redis_command(&primary, "CONFIG SET replica-read-only no").await;
    shell.expect(DOCTOR, &url, 1, "replica-read-only is no").await;
    redis_command(&primary, "ACL SETUSER default -config").await;
    shell.expect(DOCTOR, &url, 0, "not checked: CONFIG GET does not show replica-read-only").await;
}

pub(super) async fn a_denied_key_is_not_reported_as_denied_commands() {
    let (server, _, shell) = start().await;
    redis_command(&server, "ACL SETUSER app on >secret +@all ~other:*").await;
    let url = format!("redis://app:secret@{}", server.address());
    let remedy = "allow the keys of the prefix in the user's ACL";
    shell.acquire(&url, 77, remedy).await;
    let report = shell.expect(DOCTOR, &url, 77, remedy).await;
    assert!(
        !report.contains("EVAL") && !report.contains("ZADD") && !report.contains("enable the commands"),
        "{report}"
    );
    redis_command(&server, "ACL SETUSER app -pttl").await;
    shell.expect(DOCTOR, &url, 77, "the user's ACL denies the keys; PTTL denied").await;
}

/// Replaces each call of `command` in a script with one that every Redis forbids there.
async fn forbid_in_scripts(command: &'static str, server: SocketAddr) -> SocketAddr {
    // It needs the same length and number of arguments.
    let substitute = if command == "TIME" { "call('ROLE'" } else { "call('AUTH'" };
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    tokio::spawn(async move {
        while let Ok((client, _)) = listener.accept().await {
            let (mut requests, mut to_client) = client.into_split();
            let (mut responses, mut to_server) = TcpStream::connect(server).await.unwrap().into_split();
            tokio::spawn(async move { copy(&mut responses, &mut to_client).await });
            tokio::spawn(async move {
                let mut buffer = vec![0; 1 << 20];
                while let Ok(length @ 1..) = requests.read(&mut buffer).await {
                    let text = str::from_utf8(&buffer[..length]).unwrap();
                    let text = text.replace(&format!("call('{command}'"), substitute);
                    let _ = to_server.write_all(text.as_bytes()).await;
                }
            });
        }
    });
    address
}

pub(super) async fn a_command_that_scripts_may_not_call_is_named() {
    let (server, _, shell) = start().await;
    let url = format!("redis://{}", forbid_in_scripts("TIME", server.address()).await);
    shell.acquire(&url, 64, "has to allow TIME in scripts").await;
    shell.expect(DOCTOR, &url, 64, "TIME in scripts forbidden").await;

    let url = format!("redis://{}", forbid_in_scripts("INFO", server.address()).await);
    shell.acquire(&url, 0, "").await;
    shell.acquire(&format!("{url}?lock_delay=2s"), 64, "for lock_delay also INFO").await;
}

pub(super) async fn a_renamed_or_denied_time_is_named() {
    let renamed = Server::start(|port| redis(port).with_args(["--rename-command", "TIME", ""])).await.unwrap();
    let (denied, _, shell) = start().await;
    redis_command(&denied, "ACL SETUSER default -time").await;
    for (server, status) in [(renamed, 64), (denied, 77)] {
        let url = format!("redis://{}", server.address());
        shell.acquire(&url, status, "TIME").await;
        shell.expect(DOCTOR, &url, status, "TIME").await;
    }
}
