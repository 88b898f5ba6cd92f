//! Proxies: twemproxy, and the responses of Envoy.
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use lock_core::{Backend, ErrorKind, Level, LockClient, Notice};
use lock_lab::{Relay, Server, refusal, soon, twemproxy};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpListener;
use tokio::time::sleep;

use crate::support::{LONG, Redis, acquires, assert_fails, assert_refused, backend_at, claim, config};

async fn start_proxy(servers: &[SocketAddr], settings: &str) -> Server {
    let [proxy] =
        Server::start_together(|ports| [twemproxy(ports, servers).with_file("pool.yml", settings)]).await.unwrap();
    proxy
}

pub(crate) async fn twemproxy_forwards_everything_that_the_client_sends() {
    let (one, other) = tokio::join!(Redis::start(), Redis::start());
    let proxy = start_proxy(&[one.server.address(), other.server.address()], "  hash: md5\n").await;
    let relay = Relay::to(proxy.address()).await.unwrap();
    let url = format!("redis://{}?proxy=true", relay.address());
    let backend = Arc::new(backend_at(&url));
    let capabilities = backend.capabilities();
    assert_eq!((capabilities.wakeup, capabilities.loss, capabilities.can_list), (Notice::Poll, Notice::Poll, false));
    assert_eq!(backend.list("", None).await.unwrap_err().kind(), ErrorKind::Unsupported);
    let findings = backend.preflight(LONG).await;
    let warnings = Vec::from_iter(findings.iter().filter(|it| it.level >= Level::Warning).map(|it| it.check));
    assert_eq!(warnings, ["settings"], "{findings:#?}");

    for number in 0..100 {
        acquires(&backend, &claim(&number.to_string())).await;
    }
    let direct = [one.backend(), other.backend()];
    let mut listed = 0;
    for server in &direct {
        let holders = server.list("", None).await.unwrap().items;
        assert_refused(server, &claim(holders[0].name.as_str())).await;
        listed += holders.len();
    }
    assert_eq!(listed, 100);

    let locks = LockClient::new(backend.clone());
    let waiter = tokio::spawn(locks.lock("0").acquire());
    sleep(Duration::from_millis(100)).await;
    backend.force_release(&"0".parse().unwrap(), None).await.unwrap();
    assert!(soon(waiter).await.unwrap().unwrap().is_held());
    // It would have closed a connection for any command that it does not forward.
    let counts = relay.counts();
    assert_eq!(counts.open, counts.connections);

    // A client still connects if its test lock goes to a server that is down.
    for redis in [one, other] {
        redis.server.kill().unwrap();
    }
    assert!(refusal(backend.quick_preflight(LONG).await).is_none());
    assert_eq!(refusal(backend.preflight(LONG).await).unwrap().kind(), ErrorKind::Unavailable);
}

pub(crate) async fn twemproxy_checks_its_password() {
    let redis = Redis::start().await;
    let _: () = redis.command("CONFIG SET requirepass s3cret").await;
    let proxy = start_proxy(&[redis.server.address()], "  redis_auth: s3cret\n").await;
    let url = |userinfo: &str| format!("redis://{userinfo}{}?proxy=true", proxy.address());
    acquires(&backend_at(&url(":s3cret@")), &claim("a")).await;
    assert_fails(&url("default:s3cret@"), ErrorKind::Unavailable, "twemproxy accepts no user").await;
    assert_fails(&url(""), ErrorKind::Denied, "NOAUTH").await;
    assert_fails(&url(":wrong@"), ErrorKind::Denied, "invalid password").await;
}

pub(crate) async fn twemproxy_without_the_option_names_it() {
    let redis = Redis::start().await;
    let proxy = start_proxy(&[redis.server.address()], "").await;
    for options in ["", "?protocol=resp2"] {
        let url = format!("redis://{}{options}", proxy.address());
        assert_fails(&url, ErrorKind::Unavailable, "add the option proxy=true").await;
        assert!(refusal(backend_at(&url).preflight(LONG).await).unwrap().to_string().contains("proxy=true"));
    }
    assert_fails(&format!("redis+cluster://{}", proxy.address()), ErrorKind::Unavailable, "?proxy=true").await;
    // As Redlock creates its servers.
    for config in [config(proxy.address()), config(proxy.address()).with_proxy(true)] {
        let error = lock_redis::parts::Server::new(config).connection().await.unwrap_err().to_string();
        assert!(error.contains("Redlock cannot use a proxy") && !error.contains("proxy=true"), "{error}");
    }
}

pub(crate) async fn each_way_in_which_envoy_rejects_hello_names_the_option() {
    for response in [
        "-unsupported command 'HELLO'\r\n",
        "-NOAUTH Authentication required.\r\n",
        "-ERR unknown command 'HELLO', with args beginning with: 3 AUTH default s3cret\r\n",
        "-NOPROTO unsupported protocol version\r\n",
    ] {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let backend = backend_at(&format!("redis://:s3cret@{}", listener.local_addr().unwrap()));
        // The first connection may be from a client of another test, whose server has had this port.
        tokio::spawn(async move {
            while let Ok((mut client, _)) = listener.accept().await {
                tokio::spawn(async move {
                    while let Ok(1..) = client.read(&mut [0; 256]).await {
                        let _ = client.write_all(response.as_bytes()).await;
                    }
                });
            }
        });
        let error = backend.try_acquire(&claim("a")).await.unwrap_err();
        assert_eq!(error.kind(), ErrorKind::Unsupported, "{error}");
        assert!(error.to_string().contains("proxy=true") && !format!("{error:?}").contains("s3cret"), "{error:?}");
    }
}
