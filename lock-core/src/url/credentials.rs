use std::fmt;
use std::panic::AssertUnwindSafe;
use std::pin::Pin;
use std::sync::Arc;

use crate::{Error, ErrorKind, Result, Secret};

/// A password or token, and optionally the user that it belongs to.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Credentials {
    /// The user, if it replaces the configured one.
    pub user: Option<String>,
    /// The password or token.
    pub password: Secret,
    /// The session token of temporary AWS keys. Only the S3 backend uses it.
    pub session_token: Option<Secret>,
}

impl Credentials {
    /// Returns credentials for the configured user.
    pub fn new(password: impl Into<String>) -> Self {
        Self { user: None, password: Secret::new(password), session_token: None }
    }

    /// Sets the user. This is for services that issue a new user name with each password.
    #[must_use]
    pub fn with_user(mut self, user: impl Into<String>) -> Self {
        self.user = Some(user.into());
        self
    }

    /// Sets the session token for S3, where the user is the access key ID and the password is the secret access key.
    #[must_use]
    pub fn with_session_token(mut self, token: impl Into<String>) -> Self {
        self.session_token = Some(Secret::new(token));
        self
    }
}

type Fetch = dyn Fn() -> Pin<Box<dyn Future<Output = Result<Credentials>> + Send>> + Send + Sync;

/// An async source of short-lived credentials, such as IAM tokens.
///
/// A backend calls the provider for each new connection. Each call must finish within `connect_timeout`, and calls may
/// run concurrently. The Kubernetes and S3 backends call the provider once a minute, and after the server rejects the
/// credentials.
///
/// An open connection is not reauthenticated. If the server closes it when its token expires, the client reconnects,
/// and holders keep their locks. If the provider switches to a user who has no permission for the locks, the client
/// keeps the previous user for as long as that one works.
///
/// The provider runs on the client's runtime, so it must not block. If a token is expensive to get, the provider should
/// cache it.
///
/// ```
/// # use lock_core as fencelock;
/// use fencelock::{Credentials, CredentialsProvider};
///
/// # async fn fetch_token() -> std::io::Result<String> { Ok(String::new()) }
/// let provider = CredentialsProvider::new(|| async { fetch_token().await.map(Credentials::new) });
/// ```
// `AssertUnwindSafe` is needed so that a configuration type that contains a provider is still unwind safe.
pub struct CredentialsProvider(AssertUnwindSafe<Arc<Fetch>>);

impl CredentialsProvider {
    /// Returns a provider that calls `fetch`. Errors from `fetch` are returned to the caller and logged, so they must
    /// not contain a secret.
    pub fn new<F, E>(fetch: impl Fn() -> F + Send + Sync + 'static) -> Self
    where
        F: Future<Output = Result<Credentials, E>> + Send + 'static,
        E: Into<Box<dyn std::error::Error + Send + Sync>>,
    {
        Self(AssertUnwindSafe(Arc::new(move || {
            let fetched = fetch();
            Box::pin(async move { fetched.await.map_err(|error| provider_error(error.into())) })
        })))
    }

    /// Returns the current credentials.
    ///
    /// # Errors
    ///
    /// [`ErrorKind::Unavailable`] if the provider fails.
    pub async fn fetch(&self) -> Result<Credentials> {
        let Self(AssertUnwindSafe(fetch)) = self;
        fetch().await
    }
}

fn provider_error(error: Box<dyn std::error::Error + Send + Sync>) -> Error {
    let message = format!("the credentials provider failed: {error}");
    Error::new(ErrorKind::Unavailable, message).with_source(error).without_effect()
}

impl Clone for CredentialsProvider {
    fn clone(&self) -> Self {
        Self(AssertUnwindSafe(Arc::clone(&self.0)))
    }
}

/// A provider equals its clones.
impl PartialEq for CredentialsProvider {
    fn eq(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.0, &other.0)
    }
}

impl Eq for CredentialsProvider {}

impl fmt::Debug for CredentialsProvider {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("CredentialsProvider").finish_non_exhaustive()
    }
}
