use std::sync::Once;

use etcd_client::Client;
use lock_core::{Error, ErrorKind};
use lock_net::StreamStatus;

use crate::error::{explained, is_unauthenticated};
use crate::stream::Watches;

/// A connection to one server.
pub(crate) struct Connection {
    pub(crate) client: Client,
    pub(crate) watches: Watches,
    pub(crate) auth: Auth,
    /// Logs the first response. Preflight checks also open connections that serve no requests.
    pub(crate) first_response: Once,
    status: StreamStatus,
}

/// How a connection authenticated when it was opened.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Auth {
    NoCredentials,
    /// Credentials are configured, but the cluster had authentication disabled.
    Disabled,
    Password,
}

impl Connection {
    pub(crate) fn new(client: Client, auth: Auth, status: StreamStatus) -> Self {
        Self { watches: Watches::new(client.watch_client()), client, auth, first_response: Once::new(), status }
    }

    pub(crate) fn is_open(&self) -> bool {
        !self.watches.has_ended() && !self.status.is_closed()
    }

    /// Classifies the error of a request on this connection.
    ///
    /// The password or the cluster's auth setting may have changed since it was opened, so an authentication failure
    /// is transient here. The retry opens a new connection, which rereads the credentials and fails if they are wrong.
    pub(crate) fn classify(&self, error: etcd_client::Error) -> Error {
        let is_unauthenticated = is_unauthenticated(&error);
        let error = explained(error);
        let is_stale = match self.auth {
            Auth::NoCredentials => false,
            // Without a token, the server may have checked the permissions of the client certificate's name.
            Auth::Disabled => error.kind() == ErrorKind::Denied,
            Auth::Password => is_unauthenticated,
        };
        if is_stale { Error::new(ErrorKind::Unavailable, error.to_string()).without_effect() } else { error }
    }
}
