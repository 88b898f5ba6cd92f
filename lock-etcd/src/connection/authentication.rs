//! Obtains the auth token, which all members of a cluster accept.
//!
//! An `Authenticate` request costs a member one bcrypt hash, so a client sends only one at a time, and its connections
//! share the result. etcd-client would authenticate on each connection, and again whenever a request is cancelled, so
//! the token is attached here.
use std::sync::{Arc, Mutex, OnceLock};

use etcd_client::{Client, ConnectOptions};
use lock_core::internal::lock;
use lock_core::{Error, ErrorKind, Result, Secret};
use lock_net::{Authenticator, Login, SharedTimeouts};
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
    /// A key that the user may read.
    key: String,
    /// The result of the last successful authentication.
    latest: Mutex<Option<IssuedToken>>,
    single_flight: SingleFlight,
    /// Counts the connections whose member has a quorum, but has not accepted the latest token. Each of them holds a
    /// receiver. Nothing is sent on the channel.
    separate_tokens: Sender<()>,
}

/// A token, and the credentials for which the cluster issued it.
struct IssuedToken {
    login: Login,
    token: Token,
}

impl AuthTokens {
    pub(crate) fn new(access: &Access, timeouts: SharedTimeouts, key: String) -> Self {
        let (user, password) = access.login.clone().unzip();
        let authenticator = Authenticator::new(user.map(Secret::new), password);
        let single_flight = SingleFlight::new(timeouts.clone());
        Self { authenticator, timeouts, key, latest: Mutex::default(), single_flight, separate_tokens: Sender::new(()) }
    }

    /// Returns a token that the member at `channel` accepts, or `None` if authentication is disabled.
    pub(crate) async fn token(self: &Arc<Self>, channel: &Channel, login: &Login) -> Result<Option<Token>> {
        let anonymous = client(channel, TokenSlot::default()).await?;
        // Once set, this counts the connection in `separate_tokens` until the call ends.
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
                    // A member does not respond to a simple token until it has applied the log index in it, which may
                    // never happen if the token is from another cluster, or from before a restore.
                    overtaken = self.single_flight.overtake(&probe) => {
                        overtaken?;
                        false
                    }
                };
                if is_accepted {
                    return Ok(latest);
                }
            }

            // Only a member with a quorum can authenticate a client. An election fails the first probe, so retry once.
            if probe().await.is_err() {
                probe().await?;
            }
            let permit = self.single_flight.acquire(probe).await;
            if self.latest(login) == latest {
                return self.authenticate_in_task(anonymous, login.clone(), permit).await;
            }
            // Another connection has obtained a token meanwhile, which this member may accept.
        }
    }

    /// Authenticates in a dedicated task, since the member computes the hash even if the caller is cancelled.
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
        let token = async |login: Option<Login>| self.token(channel, &login.expect("a password is configured")).await;
        self.authenticator.authenticate(&self.timeouts, token).await
    }

    /// Waits for the members that need a separate token, and may therefore belong to another cluster. Returns whether
    /// there were any.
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

    /// Sends a read with `token`. The read is linearizable, since grpc-proxy caches other reads.
    async fn is_accepted(&self, channel: &Channel, token: &Token) -> Result<bool> {
        let slot = Arc::new(Mutex::new(Some(token.clone())));
        let mut with_token = client(channel, slot).await?;
        match with_token.get(self.key.as_str(), None).await {
            Err(error) if needs_auth_token(&error) => Ok(false),
            read => check_available(read).map(|()| true),
        }
    }

    /// Waits until the member is up to date. This needs no token: a member first catches up with the quorum, and only
    /// then denies a linearizable read.
    async fn check_quorum(&self, anonymous: &Client) -> Result<()> {
        check_available(anonymous.kv_client().get(self.key.as_str(), None).await)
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
    // Without a required leader, a partitioned member would keep watches that never report anything.
    let options = ConnectOptions::new().with_require_leader(true);
    let channel = etcd_client::Channel::Custom(BoxCloneSyncService::new(service));
    Client::from_channel(channel, Some(options)).await.map_err(classify)
}

/// Fails only if the member was unavailable. A denial is a response too.
fn check_available<T>(response: ClientResult<T>) -> Result<()> {
    match response.map_err(classify) {
        Err(error) if error.kind() == ErrorKind::Unavailable => Err(error),
        _ => Ok(()),
    }
}
