//! Proxies that implement the protocol differently than a server. The official client works through each.
use std::io;
use std::net::SocketAddr;

use lock_core::{Backend, ErrorKind};
use tokio::io::{AsyncReadExt, AsyncWriteExt, copy, copy_bidirectional};
use tokio::net::{TcpListener, TcpStream};

use crate::support::{Database, assert_fails, backend, claim, official_client};

async fn start<F>(serve: impl Fn(TcpStream) -> F + Send + 'static) -> SocketAddr
where
    F: Future<Output = io::Result<()>> + Send + 'static,
{
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    tokio::spawn(async move {
        while let Ok((client, _)) = listener.accept().await {
            tokio::spawn(serve(client));
        }
    });
    address
}

/// Returns the sequence number and the payload.
async fn receive(stream: &mut (impl AsyncReadExt + Unpin)) -> io::Result<(u8, Vec<u8>)> {
    let [low, middle, high, sequence] = stream.read_u32_le().await?.to_le_bytes();
    let length = u32::from_le_bytes([low, middle, high, 0]);
    let mut payload = vec![0; length as usize];
    stream.read_exact(&mut payload).await?;
    Ok((sequence, payload))
}

async fn send(stream: &mut (impl AsyncWriteExt + Unpin), sequence: u8, payload: &[u8]) -> io::Result<()> {
    let [low, middle, high, ..] = payload.len().to_le_bytes();
    stream.write_all(&[&[low, middle, high, sequence], payload].concat()).await
}

pub(crate) async fn a_sidecar_gets_the_password_only_after_an_opt_in() {
    let database = Database::start(&[]).await;
    let server = database.server.address();
    let sidecar = start(move |mut client| async move {
        let mut server = TcpStream::connect(server).await?;
        let (_, greeting) = receive(&mut server).await?;
        send(&mut client, 0, &greeting).await?;
        let (_, login) = receive(&mut client).await?;
        send(&mut client, 2, b"\xfemysql_clear_password\0").await?;
        let (_, password) = receive(&mut client).await?;
        assert_eq!(password, b"s3cret\0");

        // The sidecar authenticates as root, who has no password. The user follows 32 bytes of fixed fields.
        send(&mut server, 1, &[&login[..32], b"root\0\0shop\0mysql_native_password\0\0"].concat()).await?;
        let (mut sequence, mut response) = receive(&mut server).await?;
        while response[0] != 0 {
            send(&mut server, sequence + 1, b"").await?;
            (sequence, response) = receive(&mut server).await?;
        }
        send(&mut client, 4, &response).await?;
        copy_bidirectional(&mut client, &mut server).await.map(drop)
    })
    .await;
    assert!(official_client(sidecar, "s3cret").await.status.success());
    let url = format!("mysql://app:s3cret@{sidecar}/shop?ssl-mode=DISABLED");
    assert_fails(claim("a").try_out(&backend(&url)).await, ErrorKind::Denied, "set allow_cleartext=true");
    for option in ["allow_cleartext=true", "allowCleartextPasswords=1", "enable_cleartext_plugin=true"] {
        claim("a").try_out(&backend(&format!("{url}&{option}"))).await.unwrap();
    }
}

pub(crate) async fn a_proxy_that_runs_one_statement_at_a_time_gets_them_singly() {
    /// `CLIENT_MULTI_STATEMENTS`, in the third byte of the capabilities.
    const MULTI_STATEMENTS: u8 = 1;
    /// The position of that byte in the greeting, counted from the end of the version.
    const GREETING_OFFSET: usize = 18;

    let database = Database::start(&[]).await;
    let server = database.server.address();
    for offers_several in [true, false] {
        let proxy = start(move |mut client| async move {
            let mut server = TcpStream::connect(server).await?;
            let (_, mut greeting) = receive(&mut server).await?;
            let after_version = greeting.iter().position(|byte| *byte == 0).unwrap() + 1;
            if !offers_several {
                greeting[after_version + GREETING_OFFSET] &= !MULTI_STATEMENTS;
            }
            send(&mut client, 0, &greeting).await?;
            let (_, login) = receive(&mut client).await?;
            let is_official = login.windows(12).any(|text| text == b"_client_name");
            assert!(is_official || offers_several || login[2] & MULTI_STATEMENTS == 0);
            send(&mut server, 1, &login).await?;
            let (mut requests, mut to_client) = client.into_split();
            let (mut responses, mut to_server) = server.into_split();
            tokio::spawn(async move { copy(&mut responses, &mut to_client).await });
            loop {
                let (sequence, mut packet) = receive(&mut requests).await?;
                let is_command = sequence == 0;
                if is_command && let Some(end) = packet.iter().position(|byte| *byte == b';') {
                    packet.truncate(end);
                }
                send(&mut to_server, sequence, &packet).await?;
            }
        })
        .await;
        let app = backend(&format!("mysql://app:s3cret@{proxy}/shop?ssl-mode=DISABLED"));
        let claims = Vec::from_iter((0..20).map(|index| claim(&format!("lock {index}"))));
        futures_util::future::try_join_all(claims.iter().map(|claim| claim.try_out(&app))).await.unwrap();
        assert!(official_client(proxy, "s3cret").await.status.success());
    }
}

pub(crate) async fn an_error_with_a_wrong_sequence_number_keeps_its_text() {
    let error = [&[0xff][..], &1130_u16.to_le_bytes(), b"this host is not allowed"].concat();
    let server = start(move |mut client| {
        let error = error.clone();
        async move { send(&mut client, 1, &error).await }
    })
    .await;
    assert!(String::from_utf8_lossy(&official_client(server, "s3cret").await.stderr).contains("not allowed"));
    let result = backend(&format!("mysql://app:s3cret@{server}/shop")).inspect(&claim("a").name).await;
    assert_fails(result, ErrorKind::Denied, "this host is not allowed (error 1130)");
}
