//! The packets and the text protocol of one connection.
use std::collections::VecDeque;

use bytes::BytesMut;
use futures_util::FutureExt;
use lock_core::{Error, ErrorKind, Result};
use lock_net::{Stream, TlsClient, TooLarge, io_error, is_tls_failure};
use mysql_common::constants::{Command, StatusFlags};
use mysql_common::io::ParseBuf;
use mysql_common::proto::codec::PacketCodec;
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use crate::error::{from_server, invalid_response, one_statement};

/// The first byte of a packet shows its type, and the first byte of a value shows whether it is null.
pub(crate) const OK: u8 = 0;
const END: u8 = 0xfe;
const NULL: u8 = 0xfb;
const ERROR: u8 = 0xff;

/// The values of a row as text. An SQL `NULL` becomes an empty value.
pub(crate) type Row = Vec<Vec<u8>>;

/// The result of one statement.
#[derive(Default)]
pub(crate) struct Response {
    pub(crate) rows: Vec<Row>,
    pub(crate) affected: u64,
    /// The argument of `LAST_INSERT_ID` in a write, or 0.
    pub(crate) last_insert_id: u64,
}

/// A connection to a server. It must not be used again after a call was cancelled.
pub(crate) struct Connection {
    stream: Stream,
    codec: PacketCodec,
    input: BytesMut,
    /// Whether a packet is partly written. This stays set if `send` is cancelled or fails during the write.
    is_sending: bool,
    /// Whether a request may have several statements.
    pub(crate) batches: bool,
    /// Without batching, the statements that are not sent yet. Each is sent after the response to the previous one.
    unsent: VecDeque<String>,
    /// How many statements of the last request have no response yet.
    outstanding: usize,
}

impl Connection {
    pub(crate) fn new(stream: Stream) -> Self {
        Self {
            stream: stream.with_response_limit(),
            codec: PacketCodec::default(),
            input: BytesMut::with_capacity(8192),
            is_sending: false,
            batches: true,
            unsent: VecDeque::new(),
            outstanding: 0,
        }
    }

    /// Switches the connection to TLS. Any unread input is discarded, because it arrived unencrypted.
    pub(crate) async fn start_tls(mut self, tls: &TlsClient) -> Result<Self> {
        self.input.clear();
        let (stream, _certificate) = self.stream.start_tls(tls).await?;
        Ok(Self { stream, ..self })
    }

    pub(crate) async fn send(&mut self, mut packet: &[u8]) -> Result<()> {
        let mut output = BytesMut::new();
        self.codec
            .encode(&mut packet, &mut output)
            .map_err(|error| Error::new(ErrorKind::Unexpected, error.to_string()))?;
        self.is_sending = true;
        self.stream.write_all(&output).await.map_err(|error| self.failure(error))?;
        self.is_sending = false;
        self.stream.flush().await.map_err(|error| self.failure(error))
    }

    pub(crate) async fn receive(&mut self) -> Result<Vec<u8>> {
        let mut packet = Vec::new();
        loop {
            let is_complete = self.codec.decode(&mut self.input, &mut packet).map_err(|_| out_of_sequence(&packet))?;
            if is_complete {
                break;
            }
            let bytes_read = self.stream.read_buf(&mut self.input).await.map_err(|error| self.failure(error))?;
            if bytes_read == 0 {
                return Err(Error::new(ErrorKind::Unavailable, "the server closed the connection"));
            }
        }
        match server_error(&packet) {
            Some(error) => Err(error),
            None => Ok(packet),
        }
    }

    fn failure(&self, error: std::io::Error) -> Error {
        let is_precise = |failure: &Error| is_tls_failure(failure) || failure.has_marker::<TooLarge>();
        let failure = self.stream.status().failure().filter(is_precise);
        failure.unwrap_or_else(|| io_error(error)).with_possible_effect()
    }

    /// Submits statements. With batching, they are sent now in one request. Otherwise, each is sent when its response
    /// is needed.
    ///
    /// Call [`response`](Self::response) once for each statement, and stop after the first that fails.
    pub(crate) async fn request(&mut self, statements: &[String]) -> Result<()> {
        if self.batches {
            return self.send_query(statements).await;
        }
        self.unsent = statements.iter().cloned().collect();
        Ok(())
    }

    async fn send_query(&mut self, statements: &[String]) -> Result<()> {
        self.outstanding = statements.len();
        self.codec.reset_seq_id();
        let text = statements.join(";");
        let packet = [&[Command::COM_QUERY as u8], text.as_bytes()].concat();
        self.send(&packet).await
    }

    pub(crate) async fn response(&mut self) -> Result<Response> {
        if let Some(statement) = self.unsent.pop_front() {
            self.send_query(&[statement]).await?;
        }
        let (response, status) = self.receive_result().await?;
        self.outstanding -= 1;
        if self.outstanding > 0 && !status.contains(StatusFlags::SERVER_MORE_RESULTS_EXISTS) {
            return Err(one_statement());
        }
        Ok(response)
    }

    async fn receive_result(&mut self) -> Result<(Response, StatusFlags)> {
        if let [OK, rest @ ..] = &self.receive().await?[..] {
            return parse_ok(ParseBuf(rest)).ok_or_else(invalid_response);
        }
        self.skip_column_definitions().await?;
        let mut response = Response::default();
        loop {
            match &self.receive().await?[..] {
                // The end marker is followed by the number of warnings and the status. It cannot be confused with a
                // row, which starts with the same byte only if its first value has 16 MiB or more.
                [END, _, _, low, high, ..] => {
                    return Ok((response, StatusFlags::from_bits_retain(u16::from_le_bytes([*low, *high]))));
                }
                packet => response.rows.push(parse_row(ParseBuf(packet)).ok_or_else(invalid_response)?),
            }
        }
    }

    async fn skip_column_definitions(&mut self) -> Result<()> {
        loop {
            let packet = self.receive().await?;
            if packet.first() == Some(&END) {
                return Ok(());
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

    /// Returns whether the server has neither sent data nor closed the connection. If this returns `false`, the
    /// connection is unusable.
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

fn server_error(packet: &[u8]) -> Option<Error> {
    let [ERROR, low, high, text @ ..] = packet else { return None };
    Some(from_server(u16::from_le_bytes([*low, *high]), text))
}

/// Returns the error for a packet with a wrong sequence number.
///
/// Servers send some error packets that way, such as the one for a blocked host, so the server's message is kept. Its
/// error code is dropped, since the packet may not be the response to a statement.
fn out_of_sequence(packet: &[u8]) -> Error {
    match server_error(packet) {
        Some(error) => Error::new(error.kind(), error.to_string()).with_possible_effect(),
        None => invalid_response(),
    }
}

fn parse_ok(mut packet: ParseBuf<'_>) -> Option<(Response, StatusFlags)> {
    let affected = packet.checked_eat_lenenc_int()?;
    let last_insert_id = packet.checked_eat_lenenc_int()?;
    let status = StatusFlags::from_bits_retain(packet.checked_eat_u16_le()?);
    Some((Response { rows: Vec::new(), affected, last_insert_id }, status))
}

fn parse_row(mut packet: ParseBuf<'_>) -> Option<Row> {
    let mut row = Row::new();
    while let ParseBuf(&[first_byte, ..]) = packet {
        if first_byte == NULL {
            packet.skip(1);
            row.push(Vec::new());
        } else {
            row.push(packet.checked_eat_lenenc_str()?.to_vec());
        }
    }
    Some(row)
}
