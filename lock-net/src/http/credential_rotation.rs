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

/// Requests that are rejected within this time share one reload. If that does not help, none is sent for as long.
const RESULT_REUSE: Duration = Duration::from_secs(1);

/// The shortest time between scheduled reloads. Until one succeeds, the old credentials stay in use.
const MIN_INTERVAL: Duration = Duration::from_secs(10);

/// How long a rejection is attributed to a rotation of the credentials.
const GRACE_PERIOD: Duration = Duration::from_secs(30);

/// A source of credentials.
pub trait Load: Send + 'static {
    /// A client that uses one set of credentials.
    type Session: Send + Sync;

    /// Returns a new session, and the time after which to replace it.
    fn load(
        &mut self,
        timeouts: &SharedTimeouts,
        programs: &Programs,
    ) -> impl Future<Output = Result<(Self::Session, Duration)>> + Send;

    /// Closes the idle connections of a session that is only kept as a fallback.
    fn close_idle(session: &Self::Session);
}

/// The cause of an error that other credentials could avoid.
#[derive(Debug, Default, thiserror::Error)]
#[error("rejected the credentials")]
#[non_exhaustive]
pub struct Unauthenticated;

/// Keeps credentials current. They are reloaded in the background, so that a slow source delays no extension.
pub struct Rotation<L: Load> {
    timeouts: SharedTimeouts,
    programs: Programs,
    /// With the time of the next scheduled reload.
    current: Mutex<Option<(Arc<L::Session>, Instant)>>,
    loader: tokio::sync::Mutex<Loader<L, L::Session>>,
    /// The last two sessions that were not rejected, newest first. One response does not show that credentials work:
    /// it can come from a gateway, or from the only server that has them yet.
    accepted: Mutex<Vec<Arc<L::Session>>>,
    rejected_since: Mutex<Option<Instant>>,
    /// The error of the last call whose credentials were all rejected, and its time.
    last_rejection: Mutex<Option<(Error, Instant)>>,
}

struct Loader<L, S> {
    source: L,
    last: Option<(Result<Arc<S>>, Instant)>,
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
        lock(&self.current).as_ref().map(|(session, _)| Arc::clone(session))
    }

    /// Returns the current session.
    ///
    /// # Errors
    ///
    /// That of the source, if it has never succeeded.
    pub async fn session(self: &Arc<Self>) -> Result<Arc<L::Session>> {
        if let Some((session, reload_at)) = &mut *lock(&self.current) {
            if Instant::now() >= *reload_at {
                *reload_at = Instant::now() + MIN_INTERVAL;
                tokio::spawn(Arc::clone(self).load_once());
            }
            return Ok(Arc::clone(session));
        }
        self.reload().await
    }

    /// Sends a request. After [`Unauthenticated`], resends it with the last accepted credentials, in case their source
    /// is ahead of the server, and then with reloaded ones.
    ///
    /// # Errors
    ///
    /// That of the source or the request, or `Unavailable` while a rotation may be in progress.
    pub async fn call<T, F>(self: &Arc<Self>, request: impl Fn(Arc<L::Session>) -> F) -> Result<T>
    where
        F: Future<Output = Result<T>>,
    {
        let is_rejection = |error: &Error| error.source().is_some_and(|cause| cause.is::<Unauthenticated>());
        if let Some((error, at)) = &*lock(&self.last_rejection)
            && at.elapsed() < RESULT_REUSE
        {
            return Err(error.clone());
        }
        let mut session = self.session().await?;
        let mut result = request(Arc::clone(&session)).await;
        if result.as_ref().is_err_and(is_rejection)
            && let Some(accepted) = self.fall_back_from(&session)
        {
            session = accepted;
            result = request(Arc::clone(&session)).await;
        }
        if result.as_ref().is_err_and(is_rejection) {
            session = self.reload().await.map_err(|error| self.rejection(error))?;
            result = request(Arc::clone(&session)).await;
        }
        let response = result.map_err(|error| if is_rejection(&error) { self.rejection(error) } else { error })?;
        self.accept(session);
        Ok(response)
    }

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

    /// Makes the last accepted session other than `rejected` the current one, until the next reload.
    fn fall_back_from(&self, rejected: &Arc<L::Session>) -> Option<Arc<L::Session>> {
        let accepted = lock(&self.accepted).iter().find(|other| !Arc::ptr_eq(other, rejected)).cloned()?;
        *lock(&self.current) = Some((Arc::clone(&accepted), Instant::now() + MIN_INTERVAL));
        Some(accepted)
    }

    fn rejection(&self, mut error: Error) -> Error {
        let was_accepted = !lock(&self.accepted).is_empty();
        if was_accepted && lock(&self.rejected_since).get_or_insert_with(Instant::now).elapsed() < GRACE_PERIOD {
            error =
                Error::new(ErrorKind::Unavailable, format!("{error}; a rotation may be in progress")).without_effect();
        }
        *lock(&self.last_rejection) = Some((error.clone(), Instant::now()));
        error
    }

    /// The reload continues if the caller times out, and the next caller waits for the same one.
    async fn reload(self: &Arc<Self>) -> Result<Arc<L::Session>> {
        let task = tokio::spawn(Arc::clone(self).load_once());
        let load = async { task.await.map_err(|error| Error::new(ErrorKind::Unavailable, error.to_string()))? };
        // A user who sees the prompt can also interrupt the process.
        let is_attended = self.loaded().is_none() && io::stderr().is_terminal();
        let session = self.with_timeout(load, is_attended).await.map_err(Error::without_effect)?;
        report_progress();
        Ok(session)
    }

    /// Applies `connect_timeout`. With `waits_for_program`, it starts again if a program was running.
    async fn with_timeout<T>(&self, load: impl Future<Output = Result<T>>, waits_for_program: bool) -> Result<T> {
        let mut load = pin!(load.map(Ok));
        loop {
            let started = Instant::now();
            let timed_out = match self.timeouts.connect_deadline().run("the source of the credentials", &mut load).await
            {
                Ok(result) => return result,
                Err(timed_out) => timed_out,
            };
            let Some(program) = self.programs.active_since(started) else { return Err(timed_out) };
            if !waits_for_program {
                let message = format!("{program} has not finished; to sign in, use a terminal or a longer wait");
                return Err(Error::new(ErrorKind::Unavailable, message));
            }
            report_progress();
        }
    }

    async fn load_once(self: Arc<Self>) -> Result<Arc<L::Session>> {
        let mut loader = self.loader.lock().await;
        if let Some((result, _)) = loader.last.as_ref().filter(|(_, at)| at.elapsed() < RESULT_REUSE) {
            return result.clone();
        }
        let loaded = self.with_timeout(loader.source.load(&self.timeouts, &self.programs), true).await;
        let result = loaded.map(|(session, lifetime)| {
            let session = Arc::new(session);
            *lock(&self.current) = Some((Arc::clone(&session), Instant::now() + lifetime.max(MIN_INTERVAL)));
            session
        });
        loader.last = Some((result.clone(), Instant::now()));
        result
    }
}

impl<L: Load> fmt::Debug for Rotation<L> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Rotation").finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Its tokens are 1, 2, 3 and so on.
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
            let request =
                |token: Arc<u32>| async move { (is_updated == (*token > 1)).then_some(()).ok_or_else(rejection) };
            rotation.call(request).await.unwrap();
            tokio::time::sleep(MIN_INTERVAL / 2).await;
        }
    }
}
