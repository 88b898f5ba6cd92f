use std::fs;
use std::sync::atomic::{AtomicBool, Ordering};

use futures_util::FutureExt;
use futures_util::future::{ok, ready};
use lock_core::{Credentials, CredentialsProvider};
use tokio::time::{advance, sleep};

use super::*;

const LONGEST_BACKOFF: Duration = Duration::from_secs(4);

/// Authenticates with a server that accepts only `password`.
async fn authenticate(authenticator: &Authenticator, password: &str) -> Result<(), ErrorKind> {
    let connect = |credentials: CredentialSet| async move {
        let is_right = credentials.login.unwrap().password.expose() == password;
        if is_right { Ok(()) } else { Err(Error::new(ErrorKind::Denied, "wrong password")) }
    };
    authenticator.authenticate(&SharedTimeouts::default(), connect, ok).await.map_err(|error| error.kind())
}

#[tokio::test(start_paused = true)]
async fn a_rejection_is_transient_only_during_the_grace_period() {
    let file = tempfile::NamedTempFile::new().unwrap();
    fs::write(&file, "first").unwrap();
    let authenticator = Authenticator::new(None, Some(Password::InFile(file.path().into())), None);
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
    let authenticator = Authenticator::new(None, Some(Password::InFile(file.path().into())), None);
    let started = Instant::now();
    let logins = Mutex::new(Vec::new());
    for _ in 0..32 {
        let reject = |_| async {
            lock(&logins).push(started.elapsed().as_secs());
            Err::<(), _>(Error::new(ErrorKind::Denied, "wrong password"))
        };
        authenticator.authenticate(&SharedTimeouts::default(), reject, ok).await.unwrap_err();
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
    let authenticator = Authenticator::new(None, Some(Password::Provider(provider)), None);
    for _ in 0..2 {
        assert_eq!(authenticate(&authenticator, "token").await, Ok(()));
    }
}

#[tokio::test]
async fn a_fixed_password_has_no_grace_period() {
    let authenticator = Authenticator::new(None, Some(Password::Given(Secret::new("first"))), None);
    assert_eq!(authenticate(&authenticator, "first").await, Ok(()));
    assert_eq!(authenticate(&authenticator, "second").await, Err(ErrorKind::Denied));
}

/// A client whose provider returns the latest user and password that `switch_to` was given.
struct Client {
    authenticator: Authenticator,
    source: Arc<Mutex<Credentials>>,
}

impl Client {
    fn new() -> Self {
        let source = Arc::new(Mutex::new(Credentials::new("1").with_user("old")));
        let shared = Arc::clone(&source);
        let provider = CredentialsProvider::new(move || ok::<_, Error>(lock(&shared).clone()));
        Self { authenticator: Authenticator::new(None, Some(Password::Provider(provider)), None), source }
    }

    fn for_other_server(&self) -> Self {
        Self { authenticator: self.authenticator.for_other_server(), source: Arc::clone(&self.source) }
    }

    fn switch_to(&self, user: &str, password: &str) {
        *lock(&self.source) = Credentials::new(password).with_user(user);
    }

    /// Connects, and returns the requests: `USER:PASSWORD` for a login, and `check`. The server responds to each of the
    /// `failures` with that kind of error.
    async fn requests(&self, failures: &[(&str, ErrorKind)]) -> Vec<String> {
        let requests = Mutex::new(Vec::new());
        let send = |request: String| {
            let failure = failures.iter().find(|(failing, _)| *failing == request);
            lock(&requests).push(request);
            ready(failure.map_or(Ok(()), |(_, kind)| Err(Error::new(*kind, "failed"))))
        };
        let connect = |credentials: CredentialSet| {
            let login = credentials.login.unwrap();
            send(format!("{}:{}", login.required_user().unwrap(), login.password.expose()))
        };
        let _ = self.authenticator.authenticate(&SharedTimeouts::default(), connect, |()| send("check".into())).await;
        requests.into_inner().unwrap()
    }
}

const NO_PERMISSION: (&str, ErrorKind) = ("check", ErrorKind::Denied);

#[tokio::test]
async fn only_a_new_identity_is_checked() {
    let client = Client::new();
    assert_eq!(client.requests(&[]).await, ["old:1"]);
    client.switch_to("old", "2");
    assert_eq!(client.requests(&[]).await, ["old:2"]);
    client.switch_to("new", "3");
    assert_eq!(client.requests(&[]).await, ["new:3", "check"]);
    assert_eq!(client.requests(&[]).await, ["new:3"]);
}

#[tokio::test(start_paused = true)]
async fn credentials_that_failed_wait_for_the_backoff_unless_the_old_ones_fail() {
    let client = Client::new();
    client.requests(&[]).await;
    client.switch_to("old", "2");
    let early = &[("old:2", ErrorKind::Denied)];
    assert_eq!(client.requests(early).await, ["old:2", "old:1"]);
    assert_eq!(client.requests(early).await, ["old:1"]);
    advance(LONGEST_BACKOFF).await;
    assert_eq!(client.requests(early).await, ["old:2", "old:1"]);
    assert_eq!(client.requests(&[("old:1", ErrorKind::Denied)]).await, ["old:1", "old:2"]);
}

#[tokio::test]
async fn a_user_without_permission_is_the_last_resort() {
    let client = Client::new();
    client.requests(&[]).await;
    client.switch_to("new", "2");
    let outage = &[NO_PERMISSION, ("old:1", ErrorKind::Unavailable)];
    assert_eq!(client.requests(outage).await, ["new:2", "check", "old:1"]);
    let revoked = &[NO_PERMISSION, ("old:1", ErrorKind::Denied)];
    assert_eq!(client.requests(revoked).await, ["new:2", "check", "old:1", "new:2"]);
    assert_eq!(client.requests(revoked).await, ["new:2"]);
}

#[tokio::test]
async fn each_server_has_to_accept_a_new_user() {
    let first = Client::new();
    let second = first.for_other_server();
    first.requests(&[]).await;
    second.requests(&[]).await;
    first.switch_to("new", "2");
    assert_eq!(first.requests(&[]).await, ["new:2", "check"]);
    assert_eq!(second.requests(&[NO_PERMISSION]).await, ["new:2", "check", "old:1"]);
}

/// The public types of the backends contain both, and would lose their own unwind safety.
const _: () = {
    const fn assert_unwind_safe<T: std::panic::UnwindSafe + std::panic::RefUnwindSafe>() {}
    assert_unwind_safe::<Authenticator>();
    assert_unwind_safe::<CredentialSet>();
};
