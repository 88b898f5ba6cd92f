//! The packets and the text protocol of one connection.
use bytes::BytesMut;
use futures_util::FutureExt;
use lock_core::{Error, ErrorKind, Result};
use lock_net::{Stream, TlsClient, io_error, is_tls_failure};
use mysql_common::constants::Command;
use mysql_common::io::ParseBuf;
use mysql_common::proto::codec::PacketCodec;
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use crate::error::{from_server, invalid_response};

/// The first bytes of packets and values.
pub(crate) const OK: u8 = 0;
pub(crate) const END: u8 = 0xfe;
const NULL: u8 = 0xfb;
const ERROR: u8 = 0xff;

/// The values of a row as text. A null is empty.
pub(crate) type Row = Vec<Vec<u8>>;

/// The result of one statement.
#[derive(Default)]
pub(crate) struct Response {
    pub(crate) rows: Vec<Row>,
    pub(crate) affected: u64,
}

/// It must not be used again after a call was cancelled.
pub(crate) struct Connection {
    stream: Stream,
    codec: PacketCodec,
    input: BytesMut,
    is_sending: bool,
}

impl Connection {
    pub(crate) fn new(stream: Stream) -> Self {
        Self { stream, codec: PacketCodec::default(), input: BytesMut::with_capacity(8192), is_sending: false }
    }

    /// Discards any unread input, which was not encrypted.
    pub(crate) async fn start_tls(mut self, tls: &TlsClient) -> Result<Self> {
        self.input.clear();
        Ok(Self { stream: self.stream.start_tls(tls).await?.0, ..self })
    }

    pub(crate) async fn send(&mut self, mut packet: &[u8]) -> Result<()> {
        let mut output = BytesMut::new();
        self.codec.encode(&mut packet, &mut output).map_err(|it| Error::new(ErrorKind::Unexpected, it.to_string()))?;
        self.is_sending = true;
        self.stream.write_all(&output).await.map_err(|error| self.failure(error))?;
        self.is_sending = false;
        self.stream.flush().await.map_err(|error| self.failure(error))
    }

    pub(crate) async fn receive(&mut self) -> Result<Vec<u8>> {
        let mut packet = Vec::new();
        while !self.codec.decode(&mut self.input, &mut packet).map_err(|_| invalid_response())? {
            if self.stream.read_buf(&mut self.input).await.map_err(|error| self.failure(error))? == 0 {
                return Err(Error::new(ErrorKind::Unavailable, "the server closed the connection"));
            }
        }
        match packet[..] {
            [ERROR, low, high, ref text @ ..] => Err(from_server(u16::from_le_bytes([low, high]), text)),
            _ => Ok(packet),
        }
    }

    fn failure(&self, error: std::io::Error) -> Error {
        self.stream.status().failure().filter(is_tls_failure).unwrap_or_else(|| io_error(error)).with_possible_effect()
    }

    /// Sends statements in one request. Each has a [`response`](Self::response), up to the first that fails.
    pub(crate) async fn request(&mut self, statements: &[String]) -> Result<()> {
        self.codec.reset_seq_id();
        self.send(&[&[Command::COM_QUERY as u8], statements.join(";").as_bytes()].concat()).await
    }

    pub(crate) async fn response(&mut self) -> Result<Response> {
        let mut response = Response::default();
        if let [OK, rest @ ..] = &self.receive().await?[..] {
            response.affected = ParseBuf(rest).checked_eat_lenenc_int().ok_or_else(invalid_response)?;
            return Ok(response);
        }
        // The definitions of the columns are not needed. Only a value of 16 MiB could start like the end marker.
        while self.receive().await?.first() != Some(&END) {}
        loop {
            match &self.receive().await?[..] {
                [END, ..] => return Ok(response),
                packet => response.rows.push(parse_row(ParseBuf(packet)).ok_or_else(invalid_response)?),
            }
        }
    }

    /// Runs statements, and returns the rows of all of them.
    pub(crate) async fn query(&mut self, statements: &[String]) -> Result<Vec<Row>> {
        self.request(statements).await?;
        let mut rows = Vec::new();
        for _ in statements {
            rows.extend(self.response().await?.rows);
        }
        Ok(rows)
    }

    /// Returns whether the server has neither sent data nor closed the connection. If it has, the connection is
    /// unusable.
    pub(crate) fn is_quiet(&mut self) -> bool {
        self.input.is_empty() && self.stream.read_u8().now_or_never().is_none()
    }

    /// Announces the disconnect, which the server would otherwise log as aborted.
    pub(crate) fn quit(&mut self) {
        if !self.is_sending {
            self.codec.reset_seq_id();
            self.send(&[Command::COM_QUIT as u8]).now_or_never();
        }
    }
}

fn parse_row(mut packet: ParseBuf<'_>) -> Option<Row> {
    let mut row = Row::new();
    while let Some(&first) = packet.0.first() {
        row.push(if first == NULL { &packet.eat(1)[1..] } else { packet.checked_eat_lenenc_str()? }.to_vec());
    }
    Some(row)
}
