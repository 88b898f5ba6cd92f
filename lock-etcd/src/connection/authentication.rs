//! Obtains the auth token, which all members of a cluster accept.
//!
//! An `Authenticate` request costs a member one bcrypt hash. So a client sends only one such request at a time, and all
//! its connections share the resulting token.
//!
//! This module also attaches the token to each request. If that were left to etcd-client, it would authenticate on each
//! connection, and again whenever a request is cancelled.
use std::sync::{Arc, Mutex, OnceLock};

use etcd_client::{Client, Compare, CompareOp, ConnectOptions, Txn, TxnOp};
use lock_core::internal::lock;
use lock_core::{Error, ErrorKind, Result, Secret};
use lock_net::{Authenticator, CredentialSet, Login, SharedTimeouts};
use tokio::sync::OwnedMutexGuard;
use tokio::sync::watch::Sender;
use tonic::body::Body;
use tonic::codegen::http::{HeaderValue, Request};
use tonic::transport::Channel;
use tower::util::BoxCloneSyncService;
use tower::{BoxError, ServiceExt};

use crate::config::Access;
use crate::connection::single_flight::SingleFlight;
use crate::error::{ClientResult, classify, classify_authentication, is_auth_disabled, needs_auth_token};

/// An auth token. It is marked as sensitive, so `Debug` hides it.
pub(crate) type Token = HeaderValue;

/// The token that a client sends with each request.
pub(crate) type TokenSlot = Arc<Mutex<Option<Token>>>;

pub(crate) struct AuthTokens {
    pub(crate) authenticator: Authenticator,
    timeouts: SharedTimeouts,
    /// A key that does not exist, and that the permissions for locks cover.
    readable_key: String,
    /// The result of the last successful authentication.
    latest: Mutex<Option<IssuedToken>>,
    single_flight: SingleFlight,
    /// Counts the connections that need a separate token: their member has a quorum, but has not accepted the latest
    /// token. The channel serves only as a counter. Each such connection holds a receiver, and nothing is ever sent.
    separate_tokens: Sender<()>,
}

/// A token, and the credentials for which the cluster issued it.
struct IssuedToken {
    login: Login,
    token: Token,
}

impl AuthTokens {
    pub(crate) fn new(access: &Access, timeouts: SharedTimeouts, readable_key: String) -> Self {
        let (user, password) = access.login.clone().unzip();
        let authenticator = Authenticator::new(user.map(Secret::new), password, access.tls.clone());
        let single_flight = SingleFlight::new(timeouts.clone());
        Self {
            authenticator,
            timeouts,
            readable_key,
            latest: Mutex::default(),
            single_flight,
            separate_tokens: Sender::new(()),
        }
    }

    /// Returns a token that the member at `channel` accepts, or `None` if authentication is disabled.
    pub(crate) async fn token(self: &Arc<Self>, channel: &Channel, login: &Login) -> Result<Option<Token>> {
        let anonymous = client(channel, TokenSlot::default()).await?;
        // Holds this connection's receiver of `separate_tokens`, once it has one. The receiver keeps the connection
        // counted until this call ends.
        let subscription = OnceLock::new();
        loop {
            let latest = self.latest(login);
            let probe = || async {
                self.check_quorum(&anonymous).await?;
                if latest.is_some() {
                    subscription.get_or_init(|| self.separate_tokens.subscribe());
                }
                Ok(())
            };

            if let Some(token) = &latest {
                let is_accepted = tokio::select! {
                    biased;
                    is_accepted = self.is_accepted(channel, token) => is_accepted?,
                    // A token of etcd's `simple` type contains a log index, and a member does not respond until it has
                    // applied that index. That may never happen if the token is from another cluster, or from before a
                    // restore. So the token counts as rejected if several probes succeed while `is_accepted` is still
                    // pending.
                    overtaken = self.single_flight.overtake(&probe) => {
                        overtaken?;
                        false
                    }
                };
                if is_accepted {
                    return Ok(latest);
                }
            }

            // Only a member with a quorum can authenticate a client, so probe for the quorum first. An election makes a
            // pending probe fail, so retry once.
            if probe().await.is_err() {
                probe().await?;
            }
            let permit = self.single_flight.acquire(probe).await;
            if self.latest(login) == latest {
                return self.authenticate_in_task(anonymous, login.clone(), permit).await;
            }
            // Another connection has obtained a token while this one waited. Start over, since this member may accept
            // that token.
        }
    }

    /// Authenticates in a dedicated task, which outlives a cancelled caller. The member computes the hash even if the
    /// caller is cancelled, so the request has to keep its `permit`.
    async fn authenticate_in_task(
        self: &Arc<Self>,
        anonymous: Client,
        login: Login,
        permit: OwnedMutexGuard<()>,
    ) -> Result<Option<Token>> {
        let tokens = Arc::clone(self);
        let task = tokio::spawn(async move {
            let request = tokens.timeouts.connect_deadline().run("the server", tokens.authenticate(&anonymous, login));
            tokens.single_flight.hold(permit, || tokens.check_quorum(&anonymous), request).await
        });
        task.await.map_err(|stopped| Error::new(ErrorKind::Unavailable, stopped.to_string()))?
    }

    /// Replaces a token that the member at `channel` has rejected. The credentials may have changed too.
    pub(crate) async fn renew(self: &Arc<Self>, channel: &Channel) -> Result<Option<Token>> {
        let token = |credentials: CredentialSet| async move {
            self.token(channel, &credentials.login.expect("a password is configured")).await
        };
        let check = |token: Option<Token>| async move {
            self.check_permissions(&client(channel, Arc::new(Mutex::new(token.clone()))).await?).await?;
            Ok(token)
        };
        self.authenticator.renew(&self.timeouts, token, check).await
    }

    /// Fails unless `client` may read and write the keys of locks. The transaction has no effect, because its condition
    /// is never true, but a member checks the permissions for both branches.
    pub(crate) async fn check_permissions(&self, client: &Client) -> Result<()> {
        let key = self.readable_key.as_str();
        let txn = Txn::new().when([Compare::version(key, CompareOp::Less, 0)]).and_then([TxnOp::delete(key, None)]);
        client.kv_client().txn(txn).await.map(drop).map_err(classify)
    }

    /// Waits until no connection is obtaining a separate token, and returns whether any connection was. A member that
    /// needs a separate token may belong to another cluster.
    pub(crate) async fn wait_for_separate_tokens(&self) -> bool {
        let has_any = !self.separate_tokens.is_closed();
        self.separate_tokens.closed().await;
        has_any
    }

    fn latest(&self, login: &Login) -> Option<Token> {
        match &*lock(&self.latest) {
            Some(issued) if issued.login == *login => Some(issued.token.clone()),
            _ => None,
        }
    }

    /// Returns whether the member accepts `token`, by sending a read with it. The read is linearizable, since
    /// grpc-proxy would serve any other read from its cache.
    async fn is_accepted(&self, channel: &Channel, token: &Token) -> Result<bool> {
        let slot = Arc::new(Mutex::new(Some(token.clone())));
        let mut with_token = client(channel, slot).await?;
        match with_token.get(self.readable_key.as_str(), None).await {
            Err(error) if needs_auth_token(&error) => Ok(false),
            read => check_available(read).map(|()| true),
        }
    }

    /// Waits until the member has caught up with the quorum, by sending a linearizable read. The read needs no token,
    /// because the member catches up first, and denies the read only afterwards.
    async fn check_quorum(&self, anonymous: &Client) -> Result<()> {
        check_available(anonymous.kv_client().get(self.readable_key.as_str(), None).await)
    }

    async fn authenticate(&self, anonymous: &Client, login: Login) -> Result<Option<Token>> {
        let user = login.required_user()?.to_owned();
        let response = match anonymous.auth_client().authenticate(user, login.password.expose().to_owned()).await {
            Ok(response) => response,
            Err(error) if is_auth_disabled(&error) => return Ok(None),
            Err(error) => return Err(classify_authentication(error, &login.password).with_rejection_hint(login.hint)),
        };
        let invalid = |_| Error::new(ErrorKind::Unexpected, "the auth token is not a valid header value");
        let mut token = Token::from_str(response.token()).map_err(invalid)?;
        token.set_sensitive(true);
        *lock(&self.latest) = Some(IssuedToken { login, token: token.clone() });
        Ok(Some(token))
    }
}

/// Returns a client that sends the token in `slot`.
pub(crate) async fn client(channel: &Channel, slot: TokenSlot) -> Result<Client> {
    let service = channel.clone().map_err(BoxError::from).map_request(move |mut request: Request<Body>| {
        if let Some(token) = lock(&slot).clone() {
            request.headers_mut().insert("token", token);
        }
        request
    });
    // Make the member fail requests and streams while it has no leader. Otherwise a partitioned member would keep
    // watches open that never report anything.
    let options = ConnectOptions::new().with_require_leader(true);
    let channel = etcd_client::Channel::Custom(BoxCloneSyncService::new(service));
    Client::from_channel(channel, Some(options)).await.map_err(classify)
}

/// Fails only if the member was unavailable. Any other error, such as a denial, shows that the member has responded.
fn check_available<T>(response: ClientResult<T>) -> Result<()> {
    match response.map_err(classify) {
        Err(error) if error.kind() == ErrorKind::Unavailable => Err(error),
        _ => Ok(()),
    }
}
