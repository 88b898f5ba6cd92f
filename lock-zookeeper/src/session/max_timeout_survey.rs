//! Surveys the servers' `maxSessionTimeout`, so that a new session gets a timeout that all of them grant.
use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures_util::future::join_all;
use lock_core::internal::lock;
use lock_core::{BootTime, Error, ErrorKind, Result};
use tokio::sync::watch;
use tokio::time::sleep;

use crate::connection::Connection;
use crate::connection::dial::Dialer;
use crate::connection::server_selection::{Ensemble, HEDGE_DELAY, PROBE_TIMEOUT};

/// How long new sessions use the result of a survey.
const SURVEY_VALIDITY: Duration = Duration::from_secs(60);

#[derive(Debug)]
pub(crate) struct Negotiator {
    ensemble: Arc<Ensemble>,
    last_survey: Mutex<Option<Survey>>,
}

#[derive(Clone, Copy, Debug)]
struct Survey {
    requested: Duration,
    /// The shortest timeout that a server granted.
    lowest: Duration,
    at: BootTime,
}

impl Negotiator {
    pub(crate) fn new(ensemble: Arc<Ensemble>) -> Self {
        Self { ensemble, last_survey: Mutex::default() }
    }

    /// Opens a session with the `wanted` timeout, or with the longest one that every reachable server grants.
    pub(crate) async fn open(&self, dialer: &Dialer, wanted: Duration) -> Result<Connection> {
        if self.ensemble.servers.len() > 1 && self.capped(wanted).is_none() {
            let probes = self.survey(dialer, wanted).await?;
            join_all(probes.into_iter().flatten().map(Connection::close)).await;
        }
        self.ensemble.connect(dialer, self.capped(wanted).unwrap_or(wanted), Duration::ZERO).await
    }

    /// Returns the `wanted` timeout, capped at the lowest limit among the reachable servers. Returns `None` if no
    /// recent survey shows what they would grant.
    pub(crate) fn capped(&self, wanted: Duration) -> Option<Duration> {
        let Survey { requested, lowest, at } = (*lock(&self.last_survey))?;
        // If every server granted the requested timeout, the survey says nothing about longer ones.
        let has_found_limit = lowest < requested;
        if wanted > lowest && !has_found_limit {
            return None;
        }
        if self.ensemble.clock.now().since(at) >= SURVEY_VALIDITY {
            return None;
        }
        Some(lowest.min(wanted))
    }

    /// Opens a session with at least the `wanted` timeout on each server, and records the lowest timeout that any
    /// server grants. Returns one result per server. Fails if no server accepts writes.
    pub(crate) async fn survey(&self, dialer: &Dialer, wanted: Duration) -> Result<Vec<Result<Connection>>> {
        let dialer = &dialer.allowing_read_only();
        let requested = wanted.max(PROBE_TIMEOUT);
        let connect = |server| self.ensemble.connect_to(vec![server], dialer, requested, Duration::ZERO);
        let servers = 0..self.ensemble.servers.len();
        let probes = gather(servers.map(connect).collect(), |probe| !probe.is_read_only()).await;
        if let Some(lowest) = probes.iter().flatten().map(Connection::timeout).min() {
            *lock(&self.last_survey) = Some(Survey { requested, lowest, at: self.ensemble.clock.now() });
        }
        let has_writable = probes.iter().flatten().any(|probe| !probe.is_read_only());
        if has_writable { Ok(probes) } else { Err(survey_error(&probes)) }
    }
}

/// Returns the error of a survey that found no server that accepts writes.
fn survey_error(probes: &[Result<Connection>]) -> Error {
    let errors = Vec::from_iter(probes.iter().filter_map(|probe| probe.as_ref().err()));
    if let Some(&fatal) = errors.iter().find(|error| error.kind() != ErrorKind::Unavailable) {
        return fatal.clone();
    }

    let read_only = Error::new(ErrorKind::Unavailable, "the reachable servers are read-only: no quorum");
    let mut causes = errors;
    if probes.iter().any(Result::is_ok) {
        causes.insert(0, &read_only);
    }
    let message = Vec::from_iter(causes.iter().map(ToString::to_string)).join("; ");
    Error::summary(message, causes)
}

/// Runs one request per server concurrently, and gives up on the slow requests soon after the first usable response.
///
/// This function does not insist on a majority. One usable response already proves that the ensemble has a quorum, and
/// the configuration may list only some of the ensemble's servers.
pub(crate) async fn gather<T>(
    requests: Vec<impl Future<Output = Result<T>>>,
    is_usable: impl Fn(&T) -> bool,
) -> Vec<Result<T>> {
    let majority = requests.len() / 2 + 1;
    let usable_count = &watch::Sender::new(0);
    let is_usable = &is_usable;
    // Waits for this many usable responses, and then for the delay.
    let give_up_after = |responses: usize, delay: Duration| async move {
        let _ = usable_count.subscribe().wait_for(|count| *count >= responses).await;
        sleep(delay).await;
        Err(Error::new(ErrorKind::Unavailable, "no response, although other servers responded"))
    };
    let responses = requests.into_iter().map(|request| async move {
        let response = tokio::select! {
            biased;
            response = request => response,
            error = give_up_after(majority, HEDGE_DELAY) => error,
            error = give_up_after(1, HEDGE_DELAY * 2) => error,
        };
        if response.as_ref().is_ok_and(is_usable) {
            usable_count.send_modify(|count| *count += 1);
        }
        response
    });
    join_all(responses).await
}
