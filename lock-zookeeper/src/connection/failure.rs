//! Diagnoses why a connection attempt has failed. Neither the client crate nor the tunnel reports the cause.
use std::fmt;
use std::net::SocketAddr;
use std::time::Duration;

use lock_core::{Error, ErrorKind, Result};
use lock_net::{Stream, TlsClient, is_connection_reset};
use tokio::io::AsyncReadExt;
use tokio::time::{Instant, timeout};

/// Why a server provided no usable session.
#[derive(Clone)]
pub(crate) enum Failure {
    Unreachable(Error),
    Unresponsive,
    Closed { is_secure: bool },
    TimeoutTooShort,
    Rejected(Error),
}

impl Failure {
    pub(crate) async fn diagnose(address: SocketAddr, tls: Option<&TlsClient>, limit: Duration) -> Self {
        let Ok(probed) = timeout(limit, probe(address, tls)).await else { return Self::Unresponsive };
        match probed {
            Err(error) => Self::of_connecting(error, tls.is_some()),
            // The probe has reached the server, so the server itself must have closed the connection of the failed
            // attempt.
            Ok(()) => Self::Closed { is_secure: tls.is_some() },
        }
    }

    /// Classifies the error of opening a stream.
    pub(crate) fn of_connecting(error: Error, is_secure: bool) -> Self {
        if error.kind() != ErrorKind::Unavailable {
            Self::Rejected(error)
        } else if is_connection_reset(&error) {
            Self::Closed { is_secure }
        } else {
            Self::Unreachable(error)
        }
    }

    /// Chooses among the failures of a server's addresses.
    pub(crate) fn most_informative(failures: Vec<Self>) -> Self {
        let rank = |failure: &Self| match failure {
            Self::Rejected(_) => 0,
            Self::Unresponsive | Self::Closed { .. } | Self::TimeoutTooShort => 1,
            Self::Unreachable(_) => 2,
        };
        failures.into_iter().min_by_key(rank).expect("a host has an address")
    }

    /// Returns whether waiting can help, as it does when the server is paused or electing a leader.
    pub(crate) fn may_clear_soon(&self) -> bool {
        matches!(self, Self::Unresponsive | Self::Closed { .. } | Self::TimeoutTooShort)
    }

    /// See [`Error::is_short_lived`].
    pub(crate) fn is_short_lived(&self) -> bool {
        self.may_clear_soon() || matches!(self, Self::Unreachable(error) if error.is_short_lived())
    }
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Unreachable(error) | Self::Rejected(error) => error.fmt(f),
            Self::Unresponsive => f.write_str("no response"),
            Self::Closed { is_secure } => write!(
                f,
                "connection closed (this host has reached the server's maxClientCnxns, 60 by default, or the server \
                 has no quorum, or {})",
                if *is_secure { "it does not use TLS, or rejects the client certificate" } else { "it requires TLS" },
            ),
            Self::TimeoutTooShort => f.write_str("its maxSessionTimeout is too low"),
        }
    }
}

/// Opens a connection in the same way as the client crate, to find out why the crate's attempt has failed.
async fn probe(address: SocketAddr, tls: Option<&TlsClient>) -> Result<()> {
    let started = Instant::now();
    let mut stream = Stream::connect(address, tls).await?;
    if tls.is_some() {
        // With TLS 1.3, the server rejects a client certificate one round trip after the handshake. Read briefly, so
        // that such a rejection shows in the stream's status.
        let _ = timeout(started.elapsed() * 2, stream.read_u8()).await;
    }
    match stream.status().failure() {
        Some(error) => Err(error),
        None => Ok(()),
    }
}
