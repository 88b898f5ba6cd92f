//! A gRPC connection to one member, which replaces its auth token when the member rejects it.
pub(crate) mod authentication;
pub(crate) mod handshake;
mod keep_alive;
mod single_flight;
pub(crate) mod watch_multiplexer;

use std::collections::HashSet;
use std::sync::{Arc, Once};

use etcd_client::{Client, KvClient};
use lock_core::internal::lock;
use lock_core::{Error, ErrorKind, Result};
use lock_net::{Login, MAX_RESPONSE_MIB, StreamStatus};
use tokio::time::Instant;
use tonic::transport::Channel;

use crate::connection::authentication::{AuthTokens, TokenSlot, client};
use crate::connection::watch_multiplexer::WatchMultiplexer;
use crate::error::{ClientResult, classify, is_out_of_service, is_permission_denied, needs_auth_token};

pub(crate) struct Connection {
    pub(crate) client: Client,
    pub(crate) watches: WatchMultiplexer,
    /// Ensures that the connection is logged once, at its first response. It is not logged when it opens, because the
    /// preflight checks also open connections that never serve a request.
    pub(crate) first_response: Once,
    channel: Channel,
    token: TokenSlot,
    /// The source of new auth tokens, or `None` if no credentials are configured.
    tokens: Option<Arc<AuthTokens>>,
    /// The last attempt to replace the token. The mutex is held during an attempt.
    renewal: tokio::sync::Mutex<Option<TokenRenewal>>,
    status: StreamStatus,
}

struct TokenRenewal {
    ended_at: Instant,
    result: Result<()>,
}

/// How a connection authenticates.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Auth {
    NoCredentials,
    /// Credentials are configured, but the cluster had authentication disabled.
    Disabled,
    Password,
}

impl Connection {
    /// Waits for a first response, and authenticates.
    pub(crate) async fn open(
        channel: Channel,
        status: StreamStatus,
        tokens: &Arc<AuthTokens>,
        login: Option<&Login>,
    ) -> Result<Self> {
        let token = TokenSlot::default();
        let mut client = client(&channel, Arc::clone(&token)).await?;
        match login {
            Some(login) => *lock(&token) = tokens.token(&channel, login).await?,
            None => match client.status().await {
                Err(error) if is_out_of_service(&error) => return Err(classify(error)),
                // The request may be denied or unsupported, which still shows that a server is there.
                _ => {}
            },
        }
        let tokens = if login.is_some() { Some(Arc::clone(tokens)) } else { None };
        let watches = WatchMultiplexer::new(client.watch_client());
        let renewal = tokio::sync::Mutex::default();
        Ok(Self { client, watches, first_response: Once::new(), channel, token, tokens, renewal, status })
    }

    pub(crate) fn is_open(&self) -> bool {
        !self.watches.has_ended() && !self.status.is_closed()
    }

    /// Returns a client that accepts larger responses than tonic does by default. A read can return a long queue, and
    /// unrelated data.
    pub(crate) fn kv(&self) -> KvClient {
        self.client.kv_client().max_decoding_message_size(MAX_RESPONSE_MIB << 20)
    }

    /// Renews the leases with these IDs, and returns the IDs of those that still exist.
    pub(crate) async fn keep_alive(&self, ids: HashSet<i64>) -> ClientResult<HashSet<i64>> {
        let token = lock(&self.token).clone();
        Ok(keep_alive::keep_alive(self.channel.clone(), token, ids).await?)
    }

    pub(crate) fn auth(&self) -> Auth {
        if self.tokens.is_none() {
            Auth::NoCredentials
        } else if lock(&self.token).is_none() {
            Auth::Disabled
        } else {
            Auth::Password
        }
    }

    /// Sends a request on this connection. If the auth token has expired, or the password or the cluster's auth setting
    /// has changed, replaces the token and sends the request again.
    ///
    /// Holders therefore keep their locks through `auth enable` and `auth disable`, except behind grpc-proxy.
    pub(crate) async fn request<T, F: Future<Output = ClientResult<T>>>(&self, send: impl Fn() -> F) -> Result<T> {
        let Some(tokens) = &self.tokens else { return send().await.map_err(classify) };
        let sent_at = Instant::now();
        let auth = self.auth();
        match send().await {
            // Boxed to keep the future of every request small.
            Err(error) if needs_new_token(&error, auth) => Box::pin(self.renew(tokens, sent_at)).await?,
            response => return response.map_err(classify),
        }
        match send().await {
            Err(error) if needs_new_token(&error, self.auth()) => {
                // The member has rejected the new token too. Report that as transient: if the credentials were invalid,
                // `renew` would have failed.
                Err(Error::new(ErrorKind::Unavailable, classify(error).to_string()).without_effect())
            }
            response => response.map_err(classify),
        }
    }

    /// Replaces the auth token, which was rejected in a request that was sent at `sent_at`. If another request has
    /// tried to replace the token since then, returns the result of that attempt instead.
    async fn renew(&self, tokens: &Arc<AuthTokens>, sent_at: Instant) -> Result<()> {
        let mut renewal = self.renewal.lock().await;
        if let Some(last) = renewal.as_ref()
            && last.ended_at > sent_at
        {
            return last.result.clone();
        }
        let result = match tokens.renew(&self.channel).await {
            Ok(token) => {
                *lock(&self.token) = token;
                Ok(())
            }
            Err(error) => Err(error.without_effect()),
        };
        *renewal = Some(TokenRenewal { ended_at: Instant::now(), result: result.clone() });
        result
    }
}

/// Whether a new auth token may fix the error of a request that was sent with `auth`.
fn needs_new_token(error: &etcd_client::Error, auth: Auth) -> bool {
    // A request without a token can also fail with "permission denied", because the server may have taken the user from
    // the name in the client certificate.
    needs_auth_token(error) || (auth == Auth::Disabled && is_permission_denied(error))
}
