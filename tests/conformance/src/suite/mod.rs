//! Runs the cases: a suite for one backend, its service, and the outcomes.

pub(crate) mod case;
pub(crate) mod failure;
mod former_names;
pub(crate) mod need;
pub(crate) mod pace;
pub(crate) mod pins;
pub(crate) mod report;
pub(crate) mod run;
pub(crate) mod seed;
pub(crate) mod service;
#[cfg(test)]
mod tests;

use std::fmt;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::{Arc, OnceLock, PoisonError, RwLock};
use std::time::Duration;

use lock_core::{Backend, Capabilities};
use tokio::runtime::{Builder, Runtime};
use tokio::time::timeout;

use crate::suite::failure::{Evidence, Failure, Outcome, Raised};
use crate::suite::need::Offer;
use crate::suite::pace::Pace;
use crate::trial::instance::Instance;
use crate::{Case, Need, Service, Trial};

/// How many cases run at once by default. They mostly wait for leases to end, and each uses other names.
const AT_ONCE: usize = 16;

/// How often a case is tried on a machine that is too slow for its times, with doubled times each time.
const TRIES: usize = 4;

/// The suite, set up for one backend.
pub struct Suite {
    pub(crate) name: String,
    start: Start,
    started: OnceLock<Result<Arc<Service>, String>>,
    pub(crate) connect: Option<Connect>,
    pub(crate) expected_skips: Vec<String>,
    pub(crate) is_in_use: bool,
    pub(crate) version: u32,
    pub(crate) at_once: usize,
    pace: Pace,
    paused_time: bool,
    /// Held for writing by a case that restarts the service, which all others would notice.
    service_stays: RwLock<()>,
}

type Start = Box<dyn Fn() -> Result<Service, String> + Send + Sync>;

/// Opens a backend instance in another process, by the service's address.
pub(crate) type Connect = Box<dyn Fn(&str) -> Instance + Send + Sync>;

impl Suite {
    /// The newest version of the suite that this crate has.
    pub const VERSION: u32 = 2;

    /// A suite for a backend whose service is already there. `service` is a [`Service`], or just a function that opens
    /// another backend instance, as another client would. All instances must see the same locks.
    ///
    /// Messages call the backend by `name`.
    pub fn new(name: impl Into<String>, service: impl Into<Service>) -> Self {
        let service = Ok(Arc::new(service.into()));
        let start = Box::new(|| Err("with paused time each case has locks of its own: use Suite::starting".to_owned()));
        Self { started: OnceLock::from(service), ..Self::over(name.into(), start) }
    }

    /// A suite for a backend whose service has to be started first, or may be missing.
    ///
    /// `start` is called before the first case. It returns a [`Service`], or just a function that opens another backend
    /// instance. Whatever that owns (a server, a directory) lives until the last case has ended. If `start` fails, all
    /// cases are shown as ignored, with the error as the reason. If the environment has `CI`, the run fails instead, so
    /// that a missing service is noticed.
    pub fn starting<S: Into<Service>, E: fmt::Display>(
        name: impl Into<String>,
        start: impl Fn() -> Result<S, E> + Send + Sync + 'static,
    ) -> Self {
        Self::over(name.into(), Box::new(move || start().map(Into::into).map_err(|error| error.to_string())))
    }

    fn over(name: String, start: Start) -> Self {
        Self {
            name,
            start,
            started: OnceLock::new(),
            connect: None,
            expected_skips: Vec::new(),
            is_in_use: false,
            version: 1,
            at_once: AT_ONCE,
            pace: Pace::from_environment(),
            paused_time: false,
            service_stays: RwLock::new(()),
        }
    }

    /// Pins the cases that this backend skips because of its [`Capabilities`], by their full names. The run fails if it
    /// skips other cases, or fewer. Cases without their hook need no pin. The former names of renamed and removed cases
    /// are accepted.
    ///
    /// By default no skip is expected, so that a promise that is given up by accident gets noticed.
    #[must_use]
    pub fn with_expected_skips<N: Into<String>>(mut self, names: impl IntoIterator<Item = N>) -> Self {
        self.expected_skips = names.into_iter().map(Into::into).collect();
        self
    }

    /// For trying out a service that others use: no case locks a name that could be theirs, and no skip has to be
    /// pinned.
    #[must_use]
    pub fn with_service_in_use(mut self) -> Self {
        self.is_in_use = true;
        self
    }

    /// Runs the cases of the suite up to this version. Later ones are shown as ignored.
    ///
    /// The default is 1. New cases and stricter checks go into a new version, so that updating this crate does not fail
    /// a run that passed. [`Suite::VERSION`] is always the newest.
    ///
    /// Version 2 has the cases of version 1, with two stricter checks for services with a [link](Service::with_link):
    ///
    /// - The release that has to stop a delayed acquire request is sent only after the backend has reconnected.
    /// - The cases that use [`Network::Forgotten`](crate::Network::Forgotten) fail if the link ignores it. This is
    ///   detected only if the service responds within 50 ms.
    #[must_use]
    pub fn with_version(mut self, version: u32) -> Self {
        self.version = version;
        self
    }

    /// Makes every wait longer, for a service that is slow or far away. The variable `LOCK_CONFORMANCE_TIME_SCALE` does
    /// the same, and both multiply.
    ///
    /// By default it is 1: leases of 300 ms, or of the shortest ttl of the backend.
    ///
    /// # Panics
    ///
    /// When `scale` is not a number above zero.
    #[must_use]
    pub fn with_time_scale(mut self, scale: f64) -> Self {
        self.pace = self.pace.scaled(scale);
        self
    }

    /// How many cases run at once, unless `--test-threads` says otherwise.
    ///
    /// By default it is 16: they mostly wait for leases to end.
    #[must_use]
    pub fn with_parallelism(mut self, at_once: usize) -> Self {
        self.at_once = at_once;
        self
    }

    /// Skips the time in which everybody waits, with tokio's paused clock, so that a run takes no longer than its work.
    /// This is for backends that only compute and use tokio's time (`Clock::tokio`), not for one that waits for a
    /// network, a disk or a thread.
    ///
    /// `start` is called for each case, within the case's runtime: use [`Suite::starting`]. Requires the default
    /// feature `paused-time`.
    #[cfg(feature = "paused-time")]
    #[must_use]
    pub fn with_paused_time(mut self) -> Self {
        self.paused_time = true;
        self
    }

    /// Enables the cases with other processes, which can be stopped and killed. These processes are this same test
    /// binary: [`run`](Self::run) notices that, and calls `connect` with the service's [address](Service::with_address)
    /// instead of starting anything. So `main` must neither start nor print anything before [`run`](Self::run). To
    /// start a service, use [`Suite::starting`].
    ///
    /// It needs real time: a suite with [paused time](Self::with_paused_time) runs none of these cases.
    #[must_use]
    pub fn with_processes<B: Backend>(mut self, connect: impl Fn(&str) -> B + Send + Sync + 'static) -> Self {
        self.connect = Some(Box::new(move |address| Instance::new(connect(address), Duration::ZERO)));
        self
    }

    /// Runs one case.
    ///
    /// This blocks, so call it outside of any runtime.
    pub fn outcome(&self, case: &Case) -> Outcome {
        if let Some(wrong) = self.misfit() {
            return Outcome::Failed(Failure::new(Evidence::Answer, wrong));
        }
        match self.skips(case) {
            Err(reason) => return Outcome::Unavailable(reason),
            Ok(Some(reason)) => return Outcome::Skipped(reason),
            Ok(None) => {}
        }
        // In paused time each case has a service of its own.
        let restarts = case.needs.contains(&Need::Restart) && !self.paused_time;
        let _alone = restarts.then(|| self.service_stays.write().unwrap_or_else(PoisonError::into_inner));
        let _with_others = (!restarts).then(|| self.service_stays.read().unwrap_or_else(PoisonError::into_inner));
        let mut pace = self.pace;
        let mut tries = 1;
        loop {
            match self.attempt(case, pace) {
                Ok(()) => return Outcome::Passed,
                Err(raised) if raised.may_be_slowness && tries < TRIES => (tries, pace) = (tries + 1, pace.slower()),
                Err(raised) => return Outcome::Failed(raised.failure),
            }
        }
    }

    /// Why it skips the case, if it does.
    ///
    /// # Errors
    ///
    /// Why the service could not be started.
    pub(crate) fn skips(&self, case: &Case) -> Result<Option<String>, String> {
        if self.version < case.since {
            let newer = format!("came with version {} of the suite, and this run is of {}", case.since, self.version);
            return Ok(Some(newer));
        }
        self.offers(|offer| case.skipped_by(offer))
    }

    /// What the backend promises.
    ///
    /// # Errors
    ///
    /// Why the service could not be started.
    pub fn capabilities(&self) -> Result<Capabilities, String> {
        self.offers(|offer| offer.capabilities.clone())
    }

    /// Asks what the backend and its service offer.
    ///
    /// # Errors
    ///
    /// Why the service could not be started.
    pub(crate) fn offers<T>(&self, ask: impl FnOnce(&Offer<'_>) -> T) -> Result<T, String> {
        let service = self.service()?;
        let capabilities = (service.open)(Duration::ZERO).capabilities();
        let has_processes = self.connect.is_some() && service.address.is_some() && !self.paused_time;
        Ok(ask(&Offer {
            capabilities: &capabilities,
            service: &service,
            has_processes,
            has_paused_time: self.paused_time,
            is_in_use: self.is_in_use,
        }))
    }

    /// What is wrong in the set-up.
    fn misfit(&self) -> Option<String> {
        let has_address = self.service().ok()?.address.is_some();
        let wrong = match (self.connect.is_some(), has_address) {
            (true, false) => {
                "Suite::with_processes needs Service::with_address: other processes don't find the service"
            }
            (false, true) => "Service::with_address needs Suite::with_processes: nothing else uses the address",
            _ => return None,
        };
        Some(format!("the suite of {} is set up wrongly: {wrong}", self.name))
    }

    fn service(&self) -> Result<Arc<Service>, String> {
        let started = self.started.get_or_init(|| (self.start)().map(Arc::new));
        started.clone().map_err(|reason| format!("{} is not available: {reason}", self.name))
    }

    /// Runs the case once, on a runtime of its own.
    fn attempt(&self, case: &Case, pace: Pace) -> Result<(), Raised> {
        let runtime = self.runtime();
        let trial = {
            let _within = runtime.enter();
            // Paused time belongs to one runtime, and so must the locks that depend on it.
            let service = if self.paused_time { (self.start)().map(Arc::new) } else { self.service() };
            let service = service.map_err(|reason| Failure::new(Evidence::Panic, reason))?;
            Trial::new(service, pace, self.paused_time, self.version)
        };
        let limit = pace.limit(trial.capabilities());
        let run =
            catch_unwind(AssertUnwindSafe(|| runtime.block_on(async { timeout(limit, (case.body)(&trial)).await })));
        let ended = match run {
            Ok(Ok(())) => Ok(()),
            Ok(Err(_)) => {
                let message = format!("the case did not end within {limit:?}");
                Err(Failure::new(Evidence::Silence, message).into())
            }
            Err(panic) => Err(Raised::from(panic)),
        };
        runtime.block_on(trial.end());
        runtime.shutdown_background();
        ended.map_err(|raised| {
            let failure = Failure { story: trial.story().lines(), ..raised.failure };
            Raised { failure, ..raised }
        })
    }

    fn runtime(&self) -> Runtime {
        let mut builder = Builder::new_current_thread();
        #[cfg(feature = "paused-time")]
        builder.start_paused(self.paused_time);
        let runtime = builder.enable_all().build();
        runtime.expect("the operating system gives what a runtime needs")
    }
}

impl fmt::Debug for Suite {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Suite").field("name", &self.name).field("pace", &self.pace).finish_non_exhaustive()
    }
}
