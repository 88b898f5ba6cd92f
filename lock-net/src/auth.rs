//! Authentication that survives a rotation of the credentials.
use std::sync::{Arc, Mutex};
use std::time::Duration;

use lock_core::internal::{Backoff, lock, scrub};
use lock_core::{Error, ErrorKind, Password, Result, Secret, read_files};
use tokio::time::Instant;

use crate::error::{is_rejection, is_tls_failure};
use crate::timeouts::SharedTimeouts;

/// How long authentication failures are attributed to a rotation of the credentials, and are therefore retryable.
const ROTATION_GRACE: Duration = Duration::from_secs(30);

/// The backoff between logins with credentials that the server has rejected. Each such login can cost the server a
/// password hash, and can count toward an account lockout. The maximum is short enough for a holder to make several
/// attempts within the default TTL.
const LOGIN_BACKOFF: Backoff = Backoff::new(Duration::from_secs(1), Duration::from_secs(4));

/// The credentials for one connection.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Login {
    /// The user name. It is masked because it may be a password that was put in the wrong place.
    pub user: Option<Secret>,
    /// The password or token.
    pub password: Secret,
    /// A probable cause to report if the server rejects these credentials.
    pub hint: Option<&'static str>,
}

/// Supplies the credentials for the connections of one backend.
///
/// During a rotation, the source of the credentials (a password file or a provider) and the server are not updated at
/// the same time. If the source changes first, the client falls back to the last accepted credentials. If the server
/// changes first, a client that has authenticated before keeps retrying for up to 30 s.
#[derive(Debug)]
pub struct Authenticator {
    user: Option<Secret>,
    password: Option<Password>,
    state: Arc<Mutex<State>>,
    rejection: Mutex<Option<Rejection>>,
}

/// The last attempt, if the server has rejected it.
#[derive(Debug)]
struct Rejection {
    /// The credentials that the source supplied for that attempt, or `None` if the source failed.
    current: Option<Login>,
    error: Error,
    retry_at: Instant,
    backoff: Backoff,
}

#[derive(Debug, Default)]
struct State {
    accepted: Option<Login>,
    failing_since: Option<Instant>,
}

impl Authenticator {
    /// Returns an authenticator for the configured user and password.
    pub fn new(user: Option<Secret>, password: Option<Password>) -> Self {
        let user = user.filter(|user| !user.expose().is_empty());
        Self { user, password, state: Arc::default(), rejection: Mutex::default() }
    }

    /// Returns an authenticator for another server. It shares the last accepted credentials with this one. It does not
    /// share rejections, because the other server may have different users.
    #[must_use]
    pub fn for_other_server(&self) -> Self {
        Self { state: Arc::clone(&self.state), ..Self::new(self.user.clone(), self.password.clone()) }
    }

    /// Calls `connect` with the current credentials, or with `None` if no password is configured. If `connect` returns
    /// `Denied`, calls it again with the last accepted credentials. After a rejection, later calls return the same
    /// error without connecting, until a backoff has elapsed or the credentials have changed.
    ///
    /// # Errors
    ///
    /// Returns the error from `connect` or from the credentials source, or `Unavailable` while a rotation may be in
    /// progress.
    pub async fn authenticate<T, F>(&self, timeouts: &SharedTimeouts, connect: impl Fn(Option<Login>) -> F) -> Result<T>
    where
        F: Future<Output = Result<T>>,
    {
        let Some(password) = &self.password else { return connect(None).await };
        let fetched = timeouts.connect_deadline().run("the source of the credentials", self.fetch(password)).await;
        let mut first_error = fetched.as_ref().err().cloned();
        let current = fetched.ok();
        if let Some(error) = self.recent_rejection(current.as_ref()) {
            return Err(self.retryable_during_rotation(error));
        }

        let previous = self.accepted().filter(|previous| current.as_ref() != Some(previous));
        let has_login = current.is_some() || previous.is_some();
        // Try the current credentials, and then the previous ones. Either may be missing.
        for login in [current.clone(), previous].into_iter().flatten() {
            match connect(Some(login.clone())).await {
                Ok(connection) => {
                    *lock(&self.state) = State { accepted: Some(login), failing_since: None };
                    *lock(&self.rejection) = None;
                    return Ok(connection);
                }
                Err(error) if is_rejection(&error) => {
                    first_error.get_or_insert(error);
                }
                Err(error) => return Err(error),
            }
        }

        let error = first_error.expect("the source or the server has failed");
        if has_login {
            self.record_rejection(current, error.clone());
        }
        Err(self.retryable_during_rotation(error))
    }

    /// Returns the error of the last rejection, if the credentials are unchanged and the backoff has not elapsed.
    fn recent_rejection(&self, current: Option<&Login>) -> Option<Error> {
        let rejection = lock(&self.rejection);
        let rejection = rejection.as_ref()?;
        let is_recent = rejection.current.as_ref() == current && Instant::now() < rejection.retry_at;
        if is_recent { Some(rejection.error.clone()) } else { None }
    }

    fn record_rejection(&self, current: Option<Login>, error: Error) {
        let mut rejection = lock(&self.rejection);
        let mut backoff = rejection.as_ref().map_or(LOGIN_BACKOFF, |earlier| earlier.backoff);
        let retry_at = Instant::now() + backoff.advance();
        *rejection = Some(Rejection { current, error, retry_at, backoff });
    }

    /// Makes an error retryable while a rotation may be in progress.
    fn retryable_during_rotation(&self, error: Error) -> Error {
        let mut state = lock(&self.state);
        let may_rotate = state.accepted.is_some() && !matches!(self.password, Some(Password::Given(_)));
        if !may_rotate {
            return error;
        }
        let failing_since = state.failing_since.get_or_insert_with(Instant::now);
        if failing_since.elapsed() < ROTATION_GRACE {
            return Error::new(ErrorKind::Unavailable, format!("{error}; a rotation may be in progress"));
        }
        error
    }

    /// Returns the credentials that the server has last accepted.
    pub fn accepted(&self) -> Option<Login> {
        lock(&self.state).accepted.clone()
    }

    /// Makes the error of an attempt to connect fit for display: masks the password of `login`, and adds its hint. If
    /// there is no login, masks the user name instead, because that may be a password that was put in the wrong place.
    pub fn explain(&self, error: Error, login: Option<&Login>) -> Error {
        if is_tls_failure(&error) {
            return error;
        }
        let Some(login) = login else {
            return match &self.user {
                Some(user) => scrub(error, user.expose()),
                None => error,
            };
        };
        // A password that equals the user name is not masked. The user name is visible in the URL, so a mask where the
        // message names the user would reveal that the two are equal.
        if login.user.as_ref() == Some(&login.password) {
            return error.with_rejection_hint(login.hint);
        }
        scrub(error, login.password.expose()).with_rejection_hint(login.hint)
    }

    async fn fetch(&self, password: &Password) -> Result<Login> {
        let user = self.user.clone();
        if let Password::Provider(provider) = password {
            let credentials = provider.fetch().await?;
            let user = credentials.user.map(Secret::new).or(user);
            return Ok(Login { user, password: credentials.password, hint: None });
        }
        let source = password.clone();
        let (password, hint) = read_files(move || source.read_with_hint()).await?;
        Ok(Login { user, password, hint })
    }
}

impl Login {
    /// Returns the user name, for a service that has no default user.
    ///
    /// # Errors
    ///
    /// `InvalidConfig` if the login has no user name.
    pub fn required_user(&self) -> Result<&str> {
        let message = "missing user: expected one in the URL or from the credentials provider";
        self.user.as_ref().map(Secret::expose).ok_or_else(|| Error::new(ErrorKind::InvalidConfig, message))
    }
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::sync::atomic::{AtomicBool, Ordering};

    use futures_util::FutureExt;
    use lock_core::{Credentials, CredentialsProvider};
    use tokio::time::{advance, sleep};

    use super::*;

    const LONGEST_BACKOFF: Duration = Duration::from_secs(4);

    /// Authenticates with a server that accepts only `password`.
    async fn authenticate(authenticator: &Authenticator, password: &str) -> Result<(), ErrorKind> {
        let connect = |login: Option<Login>| async move {
            let is_right = login.unwrap().password.expose() == password;
            if is_right { Ok(()) } else { Err(Error::new(ErrorKind::Denied, "wrong password")) }
        };
        authenticator.authenticate(&SharedTimeouts::default(), connect).await.map_err(|error| error.kind())
    }

    #[tokio::test(start_paused = true)]
    async fn a_rejection_is_transient_only_during_the_grace_period() {
        let file = tempfile::NamedTempFile::new().unwrap();
        fs::write(&file, "first").unwrap();
        let authenticator = Authenticator::new(None, Some(Password::InFile(file.path().into())));
        assert_eq!(authenticate(&authenticator, "second").await, Err(ErrorKind::Denied));
        for _ in 0..2 {
            advance(LONGEST_BACKOFF).await;
            assert_eq!(authenticate(&authenticator, "first").await, Ok(()));
            assert_eq!(authenticate(&authenticator, "second").await, Err(ErrorKind::Unavailable));
            advance(ROTATION_GRACE).await;
            assert_eq!(authenticate(&authenticator, "second").await, Err(ErrorKind::Denied));
        }
        file.close().unwrap();
        advance(LONGEST_BACKOFF).await;
        assert_eq!(authenticate(&authenticator, "first").await, Ok(()));
        assert_eq!(authenticate(&authenticator, "second").await, Err(ErrorKind::Unavailable));
    }

    #[tokio::test(start_paused = true)]
    async fn rejected_credentials_back_off_and_new_ones_do_not() {
        let file = tempfile::NamedTempFile::new().unwrap();
        fs::write(&file, "wrong").unwrap();
        let authenticator = Authenticator::new(None, Some(Password::InFile(file.path().into())));
        let started = Instant::now();
        let logins = Mutex::new(Vec::new());
        for _ in 0..32 {
            let reject = |_| async {
                lock(&logins).push(started.elapsed().as_secs());
                Err::<(), _>(Error::new(ErrorKind::Denied, "wrong password"))
            };
            authenticator.authenticate(&SharedTimeouts::default(), reject).await.unwrap_err();
            advance(Duration::from_millis(500)).await;
        }
        assert_eq!(*lock(&logins), [0, 1, 3, 7, 11, 15]);
        assert_eq!(authenticate(&authenticator.for_other_server(), "wrong").await, Ok(()));
        fs::write(&file, "right").unwrap();
        assert_eq!(authenticate(&authenticator, "right").await, Ok(()));
    }

    #[tokio::test(start_paused = true)]
    async fn the_last_accepted_token_is_used_while_the_provider_hangs() {
        let is_first = AtomicBool::new(true);
        let provider = CredentialsProvider::new(move || {
            let delay = if is_first.swap(false, Ordering::Relaxed) { 0 } else { 3600 };
            sleep(Duration::from_secs(delay)).map(|()| Ok::<_, Error>(Credentials::new("token")))
        });
        let authenticator = Authenticator::new(None, Some(Password::Provider(provider)));
        for _ in 0..2 {
            assert_eq!(authenticate(&authenticator, "token").await, Ok(()));
        }
    }

    #[tokio::test]
    async fn a_fixed_password_has_no_grace_period() {
        let authenticator = Authenticator::new(None, Some(Password::Given(Secret::new("first"))));
        assert_eq!(authenticate(&authenticator, "first").await, Ok(()));
        assert_eq!(authenticate(&authenticator, "second").await, Err(ErrorKind::Denied));
    }
}
