use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use etcd_client::{Certificate, Client, ConnectOptions, Identity, TlsOptions};
use lock_core::internal::read_pem;
use lock_core::{Address, Error, ErrorKind, Result, Secret, Tls, read_files};
use tokio::time::timeout;

use crate::config::Access;
use crate::error::{classify_authentication, explained, is_auth_disabled, is_unauthenticated};
use crate::stream::Watches;

/// How long it may take to connect and log in.
const LIMIT: Duration = Duration::from_secs(5);

/// How often a silent connection is pinged while it is in use, for a watch for example. Servers close connections that
/// are pinged more often than every 5 s.
const PING: Duration = Duration::from_secs(6);

/// How long the answer to that may take.
const PONG: Duration = Duration::from_secs(3);

/// The last password that any member has accepted.
pub(crate) type AcceptedPassword = Mutex<Option<Secret>>;

/// A connection to one server.
pub(crate) struct Connection {
    pub(crate) client: Client,
    pub(crate) watches: Watches,
    pub(crate) auth: Auth,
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
    pub(crate) async fn open(address: &Address, access: Arc<Access>, accepted: &AcceptedPassword) -> Result<Arc<Self>> {
        let opened = timeout(LIMIT, connect(address, access, accepted)).await;
        let (client, auth) = opened
            .unwrap_or_else(|_| Err(Error::new(ErrorKind::Unavailable, format!("no answer within {LIMIT:?}"))))
            // No request about a lock was sent.
            .map_err(Error::without_effect)?;
        Ok(Arc::new(Self { watches: Watches::new(client.watch_client()), client, auth }))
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

async fn connect(address: &Address, access: Arc<Access>, accepted: &AcceptedPassword) -> Result<(Client, Auth)> {
    let scheme = if access.tls.is_some() { "https" } else { "http" };
    // Files may have been renewed since the last connection.
    let (options, credentials) = read_files(move || Ok((options(&access)?, credentials(&access)?))).await?;
    let mut client = Client::connect([format!("{scheme}://{address}")], Some(options)).await.map_err(explained)?;
    let Some(credentials) = credentials else { return Ok((client, Auth::NoCredentials)) };
    let auth = authenticate(&mut client, credentials, accepted).await?;
    Ok((client, auth))
}

/// Tries the configured password, and then the last accepted one: during a rotation, the file is ahead of the server.
async fn authenticate(client: &mut Client, credentials: Credentials, accepted: &AcceptedPassword) -> Result<Auth> {
    let Credentials { user, password, hint } = credentials;
    let accepted = || accepted.lock().unwrap_or_else(PoisonError::into_inner);
    let pair = |password: &Secret| Some((user.clone(), password.expose().to_owned()));
    let previous = accepted().clone().filter(|previous| *previous != password);
    let (response, sent) = match (client.update_user(pair(&password)).await, previous) {
        (Ok(()), _) => {
            *accepted() = Some(password);
            return Ok(Auth::Password);
        }
        (Err(error), Some(previous)) if is_unauthenticated(&error) => {
            (client.update_user(pair(&previous)).await, previous)
        }
        (response, _) => (response, password),
    };
    match response {
        Ok(()) => Ok(Auth::Password),
        Err(error) if is_auth_disabled(&error) => Ok(Auth::Disabled),
        Err(error) => Err(classify_authentication(error, &sent).with_rejection_hint(hint)),
    }
}

struct Credentials {
    user: String,
    password: Secret,
    /// A probable cause to report if the server rejects them.
    hint: Option<&'static str>,
}

fn credentials(access: &Access) -> Result<Option<Credentials>> {
    let Some((user, password)) = &access.login else { return Ok(None) };
    let (password, hint) = password.read_with_hint()?;
    Ok(Some(Credentials { user: user.clone(), password, hint }))
}

fn options(access: &Access) -> Result<ConnectOptions> {
    let mut options = ConnectOptions::new()
        .with_connect_timeout(LIMIT)
        .with_keep_alive(PING, PONG)
        // Servers close idle connections that are pinged at all.
        .with_keep_alive_while_idle(false)
        // Otherwise a server that has lost the others would keep watches that never report anything.
        .with_require_leader(true)
        .with_auto_token_refresh(true);
    if let Some(tls) = &access.tls {
        options = options.with_tls(trust(tls)?);
    }
    Ok(options)
}

fn trust(tls: &Tls) -> Result<TlsOptions> {
    let options = match tls.ca() {
        Some(file) => TlsOptions::new().ca_certificate(Certificate::from_pem(read_pem(file)?)),
        None => TlsOptions::new().with_native_roots(),
    };
    Ok(match tls.identity() {
        Some((certificate, key)) => options.identity(Identity::from_pem(read_pem(certificate)?, read_pem(key)?)),
        None => options,
    })
}
