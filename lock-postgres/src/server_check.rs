//! The first query of each connection. It checks that the server's version is supported and that the server is the
//! primary, and it detects a pooler.
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use lock_core::{Error, ErrorKind, Result};
use tokio_postgres::Row;

use crate::abandoned_statements;
use crate::connection::Connection;
use crate::error::{column, not_primary};
use crate::statement::Statement;

/// The oldest supported major version.
const MIN_VERSION: i32 = 13;

const QUERY: &str = "SELECT current_setting('transaction_read_only')::bool, \
     current_setting('server_version_num')::int, \
     current_setting('synchronous_standby_names') <> '', \
     inet_client_addr(), inet_client_port(), inet_server_addr(), inet_server_port()";

/// Checks a new connection. `addresses` are the local and the remote address of its socket, if that is a TCP socket.
pub(crate) async fn check_server(
    connection: &mut Connection,
    addresses: Option<[SocketAddr; 2]>,
    limit: Duration,
) -> Result<()> {
    let rows = connection.execute(&Statement::select_anywhere(QUERY), limit).await?;
    let row = rows.first();

    // For example, version 13.4 has the number 130004.
    let version_number: i32 = column(row, 1)?;
    let version = version_number / 10_000;
    if version < MIN_VERSION {
        let message = format!("unsupported version {version}: expected {MIN_VERSION} or newer");
        return Err(Error::new(ErrorKind::Unsupported, message));
    }
    let is_read_only: bool = column(row, 0)?;
    if is_read_only {
        return Err(not_primary());
    }

    // The connection is direct if the server sees the same two addresses as the client's socket. Behind a pooler, the
    // server sees the addresses of the pooler's connection instead.
    let client = ReportedAddress::read(row, 3)?;
    let server = ReportedAddress::read(row, 5)?;
    connection.is_direct = addresses.is_some_and(|[local, remote]| client.matches(local) && server.matches(remote));

    let waits_for_standby: bool = column(row, 2)?;
    if waits_for_standby {
        // The error is ignored, since locks also work for a role that may not cancel statements.
        let _ = connection.execute(&Statement::select(abandoned_statements::CANCEL), limit).await;
    }
    Ok(())
}

/// One end of the connection, as the server sees it. The fields are `None` for a Unix socket.
struct ReportedAddress {
    ip: Option<IpAddr>,
    port: Option<i32>,
}

impl ReportedAddress {
    fn read(row: Option<&Row>, first_column: usize) -> Result<Self> {
        Ok(Self { ip: column(row, first_column)?, port: column(row, first_column + 1)? })
    }

    fn matches(&self, address: SocketAddr) -> bool {
        self.ip == Some(address.ip()) && self.port == Some(i32::from(address.port()))
    }
}
