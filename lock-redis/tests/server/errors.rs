//! The classification of error responses, and the commands that the preflight names.
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use lock_core::{Backend, ErrorKind, Finding, Level, LockClient};
use lock_lab::{Server, USUAL_TTL, refusal, soon};
use lock_redis::RedisBackend;
use tokio::io::{AsyncReadExt, AsyncWriteExt, copy};
use tokio::net::{TcpListener, TcpStream};
use tokio::time::sleep;

use crate::access::findings;
use crate::support::{LONG, Redis, claim, config};

pub(crate) async fn handshake_errors_are_classified() {
    let redis = Redis::start().await;
    let _: () = redis.command("ACL SETUSER app on nopass ~* +@all -select").await;
    for (config, maxclients, kind) in [
        (redis.config().with_database(99), 100, ErrorKind::InvalidConfig),
        (redis.config().with_database(u32::MAX), 100, ErrorKind::InvalidConfig),
        (redis.config().with_database(1).with_user("app"), 100, ErrorKind::Denied),
        (redis.config(), 1, ErrorKind::Unavailable),
        (redis.config().with_database(1), 1, ErrorKind::Unavailable),
    ] {
        let _: () = redis.command(&format!("CONFIG SET maxclients {maxclients}")).await;
        let error = RedisBackend::new(config).try_acquire(&claim("a")).await.unwrap_err();
        assert_eq!((error.kind(), error.had_no_effect()), (kind, true), "{error}");
    }
}

pub(crate) async fn maxclients_does_not_end_a_wait() {
    let redis = Redis::start().await;
    let _: () = redis.command("CONFIG SET maxclients 1").await;
    let lock = redis.client().lock("a");
    let rejected_connections = async || {
        let stats: String = redis.command("INFO stats").await;
        let count = stats.lines().find_map(|line| line.strip_prefix("rejected_connections:"));
        count.map_or(0, |count| count.parse::<u32>().unwrap())
    };
    let recover = async {
        while rejected_connections().await < 3 {
            sleep(Duration::from_millis(20)).await;
        }
        let _: () = redis.command("CONFIG SET maxclients 100").await;
    };
    let (guard, ()) = tokio::join!(async { lock.acquire().await.unwrap() }, soon(recover));
    assert!(guard.is_held());
}

pub(crate) async fn the_acl_error_of_a_script_is_complete() {
    let redis = Redis::start().await;
    let _: () = redis.command("ACL SETUSER default -time").await;
    let error = redis.backend().try_acquire(&claim("a")).await.unwrap_err();
    let is_unnamed = redis.is_version("6.").await || redis.is_version("7.0.").await;
    let expected = if is_unnamed { "this command or subcommand; " } else { "the 'time' command; " };
    assert!(error.kind() == ErrorKind::Denied && error.to_string().contains(expected), "{error}");
}

pub(crate) async fn a_lock_is_released_after_a_proxy_reports_a_timeout() {
    let redis = Redis::start().await;
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let locks = LockClient::new(RedisBackend::new(config(listener.local_addr().unwrap())));
    let was_granted = Arc::new(AtomicBool::new(false));
    let granted = Arc::clone(&was_granted);
    let server = redis.server.address();
    // The first connection may be from a client of another test, whose server has had this port.
    tokio::spawn(async move {
        while let Ok((client, _)) = listener.accept().await {
            tokio::spawn(replace_grants(client, TcpStream::connect(server).await.unwrap(), Arc::clone(&granted)));
        }
    });
    let error = locks.lock("a").ttl(LONG).try_acquire().await.unwrap_err();
    assert_eq!((error.kind(), error.had_no_effect()), (ErrorKind::Unavailable, false), "{error}");
    assert!(locks.close(USUAL_TTL).await.is_empty());
    assert!(was_granted.load(Ordering::SeqCst) && !redis.command::<bool>("EXISTS lock:a").await);
}

/// Forwards a connection, but replaces every grant with an error.
async fn replace_grants(client: TcpStream, server: TcpStream, was_granted: Arc<AtomicBool>) -> std::io::Result<()> {
    let (mut from_client, mut to_client) = client.into_split();
    let (mut from_server, mut to_server) = server.into_split();
    tokio::spawn(async move { copy(&mut from_client, &mut to_server).await });
    let mut buffer = [0; 4096];
    while let length @ 1.. = from_server.read(&mut buffer).await? {
        let is_grant = buffer.starts_with(b"*2");
        was_granted.fetch_or(is_grant, Ordering::SeqCst);
        to_client.write_all(if is_grant { b"-ERR Connection timed out\r\n" } else { &buffer[..length] }).await?;
    }
    Ok(())
}

fn assert_names(findings: &[Finding], command: &str) {
    let names = |finding: &Finding| finding.found.split([' ', ',']).any(|word| word == command);
    assert!(
        findings.iter().any(|finding| finding.level >= Level::Warning && names(finding)),
        "{command}: {findings:?}"
    );
}

pub(crate) async fn the_preflight_names_every_denied_or_missing_command() {
    let redis = Redis::start().await;
    // With the scripts cached, no lock operation sends EVAL.
    assert!(refusal(redis.backend().preflight(USUAL_TTL).await).is_none());
    let commands = "EVAL EVALSHA MGET SET PTTL PEXPIRE DEL TIME GET SCAN PUBLISH SUBSCRIBE UNSUBSCRIBE INFO PING";
    let all_denied = findings(&redis, "~* &* -@all").await;
    for command in commands.split(' ') {
        assert_names(&all_denied, command);
        assert_names(&findings(&redis, &format!("~* &* +@all -{command}")).await, command);
        // The test lab needs PING to see that a server has started.
        if command != "PING" {
            let server =
                Server::start(|port| lock_lab::redis(port).with_args(["--rename-command", command, ""])).await.unwrap();
            assert_names(&RedisBackend::new(config(server.address())).preflight(USUAL_TTL).await, command);
        }
    }
}

pub(crate) async fn a_transient_error_is_not_reported_as_a_missing_permission() {
    let redis = Redis::start().await;
    let _: () = redis.command("CONFIG SET maxmemory 1").await;
    let findings = redis.backend().preflight(USUAL_TTL).await;
    let commands = findings.iter().find(|finding| finding.check == "commands").unwrap();
    assert!(commands.found.contains("not checked (OOM") && !commands.remedy.contains("grant"), "{commands:?}");
}
