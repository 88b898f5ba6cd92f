//! Loads a set of keys, and replaces its session when the server names another region or requires a checksum.
use std::error::Error as _;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use lock_core::internal::lock;
use lock_core::{Error, Finding, ResolvedOptions, Result, read_files};
use lock_net::http::{Load, Programs, Router};
use lock_net::{SharedTimeouts, is_tls_failure};

use crate::config::S3Config;
use crate::credentials::{KeySource, Keys, Services, Sso};
use crate::environment::Environment;
use crate::error::Correction;
use crate::nested;
use crate::network::{Authorities, Network};
use crate::profile::SharedFiles;
use crate::resolver::{self, ProfileKeys};
use crate::session::{Session, SessionOptions};
use crate::target::Target;

/// How often a request is corrected and resent: at most once for the region, and once for the checksum.
const MAX_CORRECTIONS: usize = 2;

/// The bucket's settings. The first successful load determines them, and later loads reuse them.
struct Bucket {
    target: Target,
    environment: Environment,
    config: S3Config,
    /// The options for a new session, including the server's corrections so far.
    options: Mutex<SessionOptions>,
}

/// What was read from files for one set of keys. It is enough to renew the keys after the files have changed.
struct Settings {
    files: Result<SharedFiles>,
    network: Network,
}

/// One set of keys, and its current session.
pub(crate) struct Identity {
    pub(crate) keys: Keys,
    bucket: Arc<Bucket>,
    settings: Arc<Settings>,
    session: Mutex<Arc<Session>>,
}

impl Identity {
    pub(crate) fn session(&self) -> Arc<Session> {
        Arc::clone(&lock(&self.session))
    }

    /// Sends a request. A denial names the source of the keys.
    pub(crate) async fn call<T, F: Future<Output = Result<T>>>(
        self: Arc<Self>,
        request: impl Fn(Arc<Session>) -> F,
    ) -> Result<T> {
        self.call_with_corrections(request).await.map_err(|error| {
            if is_tls_failure(&error) { error } else { error.with_rejection_hint(Some(&self.describe_keys())) }
        })
    }

    /// If the server responds with a `Correction`, creates a session with the corrected options and resends the
    /// request. That is safe because the rejected request has had no effect.
    async fn call_with_corrections<T, F: Future<Output = Result<T>>>(
        &self,
        request: impl Fn(Arc<Session>) -> F,
    ) -> Result<T> {
        let mut session = self.session();
        for _ in 0..MAX_CORRECTIONS {
            let error = match request(Arc::clone(&session)).await {
                Ok(response) => return Ok(response),
                Err(error) => error,
            };
            let Some(correction) = correction_in(&error) else { return Err(error) };
            let Some(options) = session.options.corrected(correction) else { return Err(error) };
            let network = &self.settings.network;
            session = Session::new(&self.bucket.config, network, options.clone(), &self.keys.credential).await?;
            *lock(&self.bucket.options) = options;
            *lock(&self.session) = Arc::clone(&session);
        }
        request(session).await
    }

    fn describe_keys(&self) -> String {
        format!("the keys are from {}", self.keys.origin)
    }

    pub(crate) fn findings(&self) -> Vec<Finding> {
        let mut findings = vec![Finding::good("credentials", self.describe_keys())];
        findings.extend(self.bucket.target.warnings(&self.bucket.environment));
        findings
    }

    pub(crate) fn resolved_options(&self) -> ResolvedOptions {
        let Bucket { target, environment, config, options } = &*self.bucket;
        let location = lock(options).location.clone();
        let mut resolved = ResolvedOptions::default();
        let fingerprint = nested::fingerprint(target, environment, &self.keys);
        resolved.variables.extend(nested::variable(config, &location, fingerprint));
        if let Authorities::Bundle(file) = &target.authorities
            && location.server.has_tls
            && config.tls.ca().is_none()
        {
            resolved.for_lockctl.push(("ca", file.display().to_string()));
        }
        resolved.for_any_client = vec![("endpoint", location.server.to_string()), ("region", location.region)];
        resolved
    }
}

fn correction_in(error: &Error) -> Option<&Correction> {
    error.source()?.downcast_ref()
}

pub(crate) struct Source {
    config: S3Config,
    environment: Environment,
    router: Router,
    profile_keys: ProfileKeys,
    /// Whether the keys are those of a profile, or may be because the files cannot be read.
    pub(crate) needs_profile: Arc<AtomicBool>,
    sso: Sso,
    bucket: Option<Arc<Bucket>>,
}

impl Source {
    pub(crate) fn new(config: S3Config, environment: Environment, router: Router, profile_keys: ProfileKeys) -> Self {
        let needs_profile = Arc::new(AtomicBool::new(true));
        Self { config, environment, router, profile_keys, needs_profile, sso: Sso::default(), bucket: None }
    }

    /// Reads the files. Until a load has succeeded, it also resolves the bucket from them.
    async fn read(&self, timeouts: &SharedTimeouts) -> Result<(Arc<Bucket>, Arc<Settings>)> {
        let environment = self.environment.clone();
        let files = read_files(move || SharedFiles::read(&environment)).await;
        let bucket = match &self.bucket {
            Some(bucket) => Arc::clone(bucket),
            None => self.resolve(&files)?,
        };

        let authorities = bucket.target.authorities.clone();
        let tls = self.config.tls.clone();
        let router = self.router.clone();
        let timeouts = timeouts.clone();
        let network = read_files(move || Network::read(&authorities, tls, &router, timeouts)).await?;
        Ok((bucket, Arc::new(Settings { files, network })))
    }

    fn resolve(&self, files: &Result<SharedFiles>) -> Result<Arc<Bucket>> {
        let target = resolver::resolve(&self.config, &self.environment, files, self.profile_keys)?;
        self.needs_profile.store(matches!(target.keys, KeySource::Profile), Ordering::Relaxed);
        let options = Mutex::new(SessionOptions::new(target.location.clone()));
        Ok(Arc::new(Bucket { target, environment: self.environment.clone(), config: self.config.clone(), options }))
    }
}

impl Load for Source {
    type Session = Identity;

    async fn load(
        &mut self,
        earlier: Option<&Identity>,
        timeouts: &SharedTimeouts,
        programs: &Programs,
    ) -> Result<(Identity, Duration)> {
        let (bucket, settings) = match earlier {
            Some(identity) => (Arc::clone(&identity.bucket), Arc::clone(&identity.settings)),
            None => self.read(timeouts).await?,
        };
        let target = &bucket.target;
        let services = Services {
            environment: &self.environment,
            endpoints: target.endpoints,
            region: &target.location.region,
            network: &settings.network,
            programs,
        };
        let fetched = target.keys.fetch(&settings.files, &services, &self.sso).await;
        let keys = fetched.map_err(|error| explain(error, target))?;
        // Other keys send no secret, only a signature.
        if keys.credential.token.is_some() {
            target.check_profile(&self.environment, &settings.files)?;
            nested::check_keys(&self.config, target, &self.environment, &keys)?;
        }

        let options = lock(&bucket.options).clone();
        let session = Session::new(&self.config, &settings.network, options, &keys.credential).await?;
        self.bucket = Some(Arc::clone(&bucket));
        let refresh_after = keys.refresh_after;
        Ok((Identity { keys, bucket, settings, session: Mutex::new(session) }, refresh_after))
    }

    fn close_idle(identity: &Identity) {
        identity.session().pool.close_idle();
    }
}

/// Adds the warning about an ignored profile to an error from fetching the keys. The warning is normally a finding, but
/// findings are reported only once the keys are loaded.
fn explain(error: Error, target: &Target) -> Error {
    match &target.ignored_profile {
        Some(warning) => error.in_context(&warning.found),
        None => error,
    }
}
