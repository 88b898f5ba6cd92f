//! The fuzz target for the responses of a MySQL server, from the greeting to the rows.
//!
//! The input is the script of a server on a Unix socket. It has a line for each response, in which `|` separates the
//! packets. The packets are percent-encoded.
use std::io;

use lock_core::Result;
use lock_mysql::{MySqlConfig, TableStore};
use lock_record::{Kind, Record, Store};
use percent_encoding::percent_decode;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{UnixListener, UnixStream};

use crate::configuration::SECRET;
use crate::records::name;

/// How often the server yields to the client before it concludes that the client is waiting too.
const YIELDS: usize = 20;

/// A call may fail, but must not panic, hang, or show the password.
pub(crate) fn check_responses(script: &[u8]) {
    // The fuzzer can learn the password from comparisons, and an error may quote the server's own message.
    let server_sends_password = percent_decode(script).decode_utf8_lossy().contains(SECRET);
    if let Err(error) = run_against(script)
        && !server_sends_password
    {
        assert!(!format!("{error} {error:?}").contains(SECRET), "the password is shown: {error:?}");
    }
}

fn run_against(script: &[u8]) -> Result<()> {
    let directory = tempfile::tempdir().expect("the temporary directory is writable");
    let socket = directory.path().join("socket");
    let url = format!("mysql://app:{SECRET}@/shop?socket={}", socket.display());
    let config = MySqlConfig::from_url(&url.parse().expect("a valid URL")).expect("valid options");
    tokio::runtime::Builder::new_current_thread().enable_all().build().expect("a runtime").block_on(async {
        let listener = UnixListener::bind(&socket).expect("a new socket");
        // The server's error only means that the client has disconnected.
        tokio::spawn(serve(listener, script.to_vec()));
        call(&TableStore::from(config)).await
    })
}

async fn call(store: &TableStore) -> Result<()> {
    let key = Kind::Lock.key(&name());
    let version = store.read(&key).await?.stored.map(|stored| stored.version);
    store.write(&key, version.as_ref(), &Record::new(name())).await?;
    store.list(Kind::Lock, "").await?;
    Ok(())
}

/// Sends the script to one client, and then closes the connection.
async fn serve(listener: UnixListener, script: Vec<u8>) -> io::Result<()> {
    let (mut stream, _) = listener.accept().await?;
    drop(listener);
    let mut sequence: u8 = 0;
    for response in script.split(|byte| *byte == b'\n') {
        let mut output = Vec::new();
        for encoded in response.split(|byte| *byte == b'|') {
            let packet = Vec::from_iter(percent_decode(encoded));
            output.extend(&packet.len().to_le_bytes()[..3]);
            output.push(sequence);
            output.extend(packet);
            sequence = sequence.wrapping_add(1);
        }
        stream.write_all(&output).await?;
        tokio::select! {
            biased;
            request = read_request(&mut stream) => sequence = request?.wrapping_add(1),
            () = let_the_client_run() => {}
        }
    }
    Ok(())
}

/// Reads a packet, and returns its sequence number.
async fn read_request(stream: &mut UnixStream) -> io::Result<u8> {
    let [low, middle, high, sequence] = stream.read_u32_le().await?.to_le_bytes();
    let length = u32::from_le_bytes([low, middle, high, 0]);
    stream.read_exact(&mut vec![0; length as usize]).await?;
    Ok(sequence)
}

async fn let_the_client_run() {
    for _ in 0..YIELDS {
        tokio::task::yield_now().await;
    }
}

/// Otherwise the mutations would reach only the first parsers.
#[test]
fn the_first_seed_is_a_complete_conversation() {
    let seed = include_str!("../seeds/mysql").lines().next().unwrap();
    run_against(seed.replace(r"\n", "\n").as_bytes()).unwrap();
}
