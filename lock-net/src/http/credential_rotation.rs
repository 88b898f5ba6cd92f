//! Reloads the credentials of an HTTP client, on a schedule and after the server has rejected them.
use std::error::Error as _;
use std::fmt;
use std::io::{self, IsTerminal};
use std::pin::pin;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures_util::FutureExt;
use lock_core::internal::lock;
use lock_core::{Error, ErrorKind, Result, report_progress};
use tokio::time::Instant;

use super::credential_program::Programs;
use crate::timeouts::SharedTimeouts;

/// Requests that are rejected within this time share one reload. If the reloaded credentials are rejected too, calls
/// fail for this long without sending a request.
const RESULT_REUSE: Duration = Duration::from_secs(1);

/// The shortest time between scheduled reloads. Until a reload succeeds, the old credentials stay in use.
const MIN_INTERVAL: Duration = Duration::from_secs(10);

/// How long a rejection is attributed to a rotation of the credentials.
const GRACE_PERIOD: Duration = Duration::from_secs(30);

/// A source of credentials.
pub trait Load: Send + 'static {
    /// A client that uses one set of credentials.
    type Session: Send + Sync;

    /// Returns a new session, and how long to use it before it is replaced.
    fn load(
        &mut self,
        timeouts: &SharedTimeouts,
        programs: &Programs,
    ) -> impl Future<Output = Result<(Self::Session, Duration)>> + Send;

    /// Closes the idle connections of a session that is only kept as a fallback.
    fn close_idle(session: &Self::Session);
}

/// Marks an error as a rejection of the credentials, so that the request may succeed with other credentials. It is
/// attached as the error's source.
#[derive(Debug, Default, thiserror::Error)]
#[error("rejected the credentials")]
#[non_exhaustive]
pub struct Unauthenticated;

/// Keeps credentials current. They are reloaded in the background, so that a slow source delays no extension.
pub struct Rotation<L: Load> {
    timeouts: SharedTimeouts,
    programs: Programs,
    current: Mutex<Option<Current<L::Session>>>,
    loader: tokio::sync::Mutex<Loader<L, L::Session>>,
    /// The last two sessions whose requests have succeeded, newest first. Two are kept because one successful response
    /// does not prove that the newest credentials work everywhere. That response may have come from a gateway, or from
    /// the only server that knows the new credentials so far.
    accepted: Mutex<Vec<Arc<L::Session>>>,
    rejected_since: Mutex<Option<Instant>>,
    /// The error of the last call whose credentials were all rejected.
    last_rejection: Mutex<Option<Cached<Error>>>,
}

/// The session that new requests use.
struct Current<S> {
    session: Arc<S>,
    reload_at: Instant,
}

struct Loader<L, S> {
    source: L,
    last: Option<Cached<Result<Arc<S>>>>,
}

/// A result that is reused for [`RESULT_REUSE`].
struct Cached<T> {
    value: T,
    created: Instant,
}

impl<T> Cached<T> {
    fn new(value: T) -> Self {
        Self { value, created: Instant::now() }
    }

    fn is_fresh(&self) -> bool {
        self.created.elapsed() < RESULT_REUSE
    }
}

/// What to do if `connect_timeout` elapses while a credential program is running.
#[derive(Clone, Copy, PartialEq, Eq)]
enum OnSlowProgram {
    RestartTimeout,
    Fail,
}

impl<L: Load> Rotation<L> {
    /// Creates a rotation that loads the credentials on first use.
    pub fn new(source: L, timeouts: SharedTimeouts) -> Arc<Self> {
        let loader = Loader { source, last: None }.into();
        Arc::new(Self {
            timeouts,
            programs: Programs::default(),
            current: Mutex::default(),
            loader,
            accepted: Mutex::default(),
            rejected_since: None.into(),
            last_rejection: Mutex::default(),
        })
    }

    /// Returns the current session, without loading one.
    pub fn loaded(&self) -> Option<Arc<L::Session>> {
        lock(&self.current).as_ref().map(|current| Arc::clone(&current.session))
    }

    /// Returns the current session.
    ///
    /// # Errors
    ///
    /// The source's error, if it has never succeeded.
    pub async fn session(self: &Arc<Self>) -> Result<Arc<L::Session>> {
        if let Some(Current { session, reload_at }) = &mut *lock(&self.current) {
            if Instant::now() >= *reload_at {
                *reload_at = Instant::now() + MIN_INTERVAL;
                tokio::spawn(Arc::clone(self).load_once());
            }
            return Ok(Arc::clone(session));
        }
        self.reload().await
    }

    /// Sends a request with the current credentials.
    ///
    /// If the request fails with [`Unauthenticated`], resends it with the last accepted credentials, in case the source
    /// has rotated the credentials before the server has. If those are rejected too, reloads the credentials and sends
    /// the request once more.
    ///
    /// # Errors
    ///
    /// The error of the source or the request, or `Unavailable` while a rotation may be in progress.
    pub async fn call<T, F>(self: &Arc<Self>, request: impl Fn(Arc<L::Session>) -> F) -> Result<T>
    where
        F: Future<Output = Result<T>>,
    {
        if let Some(rejection) = &*lock(&self.last_rejection)
            && rejection.is_fresh()
        {
            return Err(rejection.value.clone());
        }

        let mut session = self.session().await?;
        let mut result = request(Arc::clone(&session)).await;
        if result.as_ref().is_err_and(is_unauthenticated)
            && let Some(fallback) = self.last_accepted_except(&session)
        {
            session = fallback;
            self.set_current(&session, MIN_INTERVAL);
            result = request(Arc::clone(&session)).await;
        }
        if result.as_ref().is_err_and(is_unauthenticated) {
            session = self.reload().await.map_err(|error| self.record_rejection(error))?;
            result = request(Arc::clone(&session)).await;
        }

        match result {
            Ok(response) => {
                self.accept(session);
                Ok(response)
            }
            Err(error) if is_unauthenticated(&error) => Err(self.record_rejection(error)),
            Err(error) => Err(error),
        }
    }

    /// Records that a request with `session` has succeeded, and keeps the session as a fallback.
    fn accept(&self, session: Arc<L::Session>) {
        *lock(&self.rejected_since) = None;
        *lock(&self.last_rejection) = None;
        let current = self.loaded().expect("a session was loaded");
        let mut accepted = lock(&self.accepted);
        accepted.retain(|other| !Arc::ptr_eq(other, &session));
        accepted.insert(0, session);
        accepted.truncate(2);
        for fallback in accepted.iter().filter(|other| !Arc::ptr_eq(other, &current)) {
            L::close_idle(fallback);
        }
    }

    fn last_accepted_except(&self, rejected: &Arc<L::Session>) -> Option<Arc<L::Session>> {
        lock(&self.accepted).iter().find(|other| !Arc::ptr_eq(other, rejected)).cloned()
    }

    fn set_current(&self, session: &Arc<L::Session>, reload_after: Duration) {
        *lock(&self.current) = Some(Current { session: Arc::clone(session), reload_at: Instant::now() + reload_after });
    }

    /// Records that no credentials work. Returns the error, which is retryable while a rotation may be in progress.
    fn record_rejection(&self, mut error: Error) -> Error {
        let was_accepted = !lock(&self.accepted).is_empty();
        if was_accepted {
            let rejected_since = *lock(&self.rejected_since).get_or_insert_with(Instant::now);
            if rejected_since.elapsed() < GRACE_PERIOD {
                let message = format!("{error}; a rotation may be in progress");
                error = Error::new(ErrorKind::Unavailable, message).without_effect();
            }
        }
        *lock(&self.last_rejection) = Some(Cached::new(error.clone()));
        error
    }

    /// Loads new credentials, and waits for them. The load runs in its own task, so it continues if the caller times
    /// out, and the next caller waits for that same load.
    async fn reload(self: &Arc<Self>) -> Result<Arc<L::Session>> {
        let task = tokio::spawn(Arc::clone(self).load_once());
        let load = async { task.await.map_err(|error| Error::new(ErrorKind::Unavailable, error.to_string()))? };
        // During the first load, a user at a terminal can see the program's prompt and can interrupt the process. So
        // the client keeps waiting for as long as the program runs.
        let is_attended = self.loaded().is_none() && io::stderr().is_terminal();
        let on_slow_program = if is_attended { OnSlowProgram::RestartTimeout } else { OnSlowProgram::Fail };
        let session = self.with_timeout(load, on_slow_program).await.map_err(Error::without_effect)?;
        report_progress();
        Ok(session)
    }

    /// Limits `load` to the `connect_timeout`. If a credential program has run during that time, `on_slow_program`
    /// decides whether the wait continues.
    async fn with_timeout<T>(
        &self,
        load: impl Future<Output = Result<T>>,
        on_slow_program: OnSlowProgram,
    ) -> Result<T> {
        // With the load's own result wrapped in `Ok`, an error from the deadline is always a timeout.
        let mut load = pin!(load.map(Ok));
        loop {
            let started = Instant::now();
            let deadline = self.timeouts.connect_deadline();
            let timed_out = match deadline.run("the source of the credentials", &mut load).await {
                Ok(result) => return result,
                Err(timed_out) => timed_out,
            };
            let Some(program) = self.programs.active_since(started) else { return Err(timed_out) };
            if on_slow_program == OnSlowProgram::Fail {
                let message = format!("{program} has not finished; to sign in, use a terminal or a longer wait");
                return Err(Error::new(ErrorKind::Unavailable, message));
            }
            report_progress();
        }
    }

    /// Loads a new session and makes it the current one. If another load has just finished, returns its result instead.
    async fn load_once(self: Arc<Self>) -> Result<Arc<L::Session>> {
        let mut loader = self.loader.lock().await;
        if let Some(last) = &loader.last
            && last.is_fresh()
        {
            return last.value.clone();
        }

        let load = loader.source.load(&self.timeouts, &self.programs);
        let result = match self.with_timeout(load, OnSlowProgram::RestartTimeout).await {
            Ok((session, lifetime)) => {
                let session = Arc::new(session);
                self.set_current(&session, lifetime.max(MIN_INTERVAL));
                Ok(session)
            }
            Err(error) => Err(error),
        };
        loader.last = Some(Cached::new(result.clone()));
        result
    }
}

fn is_unauthenticated(error: &Error) -> bool {
    error.source().is_some_and(|cause| cause.is::<Unauthenticated>())
}

impl<L: Load> fmt::Debug for Rotation<L> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Rotation").finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A source that issues the tokens 1, 2, 3 and so on.
    struct Issuer(u32);

    impl Load for Issuer {
        type Session = u32;

        async fn load(&mut self, _: &SharedTimeouts, _: &Programs) -> Result<(u32, Duration)> {
            self.0 += 1;
            Ok((self.0, MIN_INTERVAL))
        }

        fn close_idle(_: &u32) {}
    }

    #[tokio::test(start_paused = true)]
    async fn the_old_token_outlasts_a_new_one_that_only_some_servers_accept() {
        let rotation = Rotation::new(Issuer(0), SharedTimeouts::default());
        let rejection = || Error::new(ErrorKind::Denied, "wrong token").with_source(Unauthenticated);
        for is_updated in [false, false, false, true, false, false, true, true] {
            let request = |token: Arc<u32>| async move {
                let is_accepted = if is_updated { *token > 1 } else { *token == 1 };
                if is_accepted { Ok(()) } else { Err(rejection()) }
            };
            rotation.call(request).await.unwrap();
            tokio::time::sleep(MIN_INTERVAL / 2).await;
        }
    }
}
