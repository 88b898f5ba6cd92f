//! Replaces the session when its keys are refreshed, or when the server names another region or requires a checksum.
use std::error::Error as _;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use lock_core::internal::lock;
use lock_core::{Error, Finding, ResolvedOptions, Result, read_files};
use lock_net::SharedTimeouts;
use lock_net::http::{Load, Programs, Rotation, Router};

use crate::config::S3Config;
use crate::credentials::{Keys, Services, Sso};
use crate::environment::Environment;
use crate::error::Correction;
use crate::network::{Authorities, Network};
use crate::profile::SharedFiles;
use crate::session::{Session, SessionOptions};
use crate::target::Target;

/// How often a request is corrected and resent: at most once for the region, and once for the checksum.
const MAX_CORRECTIONS: usize = 2;

pub(crate) struct Sessions(Arc<Rotation<Source>>);

impl Sessions {
    pub(crate) fn new(config: S3Config, timeouts: SharedTimeouts) -> Self {
        let router = Router::from_env(config.uses_proxy);
        let source = Source { config, environment: Environment::current(), router, sso: Sso::default(), bucket: None };
        Self(Rotation::new(source, timeouts))
    }

    pub(crate) async fn call<T, F: Future<Output = Result<T>>>(
        &self,
        request: impl Fn(Arc<Session>) -> F,
    ) -> Result<T> {
        self.0.call(|identity| identity.call(&request)).await
    }

    /// Returns the current session, without loading one.
    pub(crate) fn loaded(&self) -> Option<Arc<Session>> {
        self.0.loaded().map(|identity| identity.session())
    }

    /// Describes the source of the keys, once they are loaded.
    pub(crate) fn findings(&self) -> Vec<Finding> {
        let Some(identity) = self.0.loaded() else { return Vec::new() };
        let mut findings = vec![Finding::good("credentials", format!("the keys are from {}", identity.keys.origin))];
        findings.extend(identity.bucket.target.warnings(&identity.bucket.environment));
        findings
    }

    pub(crate) fn resolved_options(&self) -> ResolvedOptions {
        let mut resolved = ResolvedOptions::default();
        let Some(identity) = self.0.loaded() else { return resolved };
        let bucket = &identity.bucket;
        let location = lock(&bucket.options).location.clone();
        resolved.for_any_client = vec![("endpoint", location.server.to_string()), ("region", location.region)];
        if let Authorities::Bundle(file) = &bucket.target.authorities
            && location.server.has_tls
            && bucket.config.tls.ca().is_none()
        {
            resolved.for_lockctl.push(("ca", file.display().to_string()));
        }
        resolved
    }
}

/// The bucket's settings. The first successful load determines them, and later loads reuse them.
struct Bucket {
    target: Target,
    environment: Environment,
    config: S3Config,
    network: Network,
    /// The options for a new session, including the server's corrections so far.
    options: Mutex<SessionOptions>,
}

/// One set of keys, and its current session.
struct Identity {
    keys: Keys,
    bucket: Arc<Bucket>,
    session: Mutex<Arc<Session>>,
}

impl Identity {
    fn session(&self) -> Arc<Session> {
        Arc::clone(&lock(&self.session))
    }

    /// Sends a request. If the server responds with a `Correction`, creates a session with the corrected options and
    /// resends the request. That is safe because the rejected request has had no effect.
    async fn call<T, F: Future<Output = Result<T>>>(self: Arc<Self>, request: impl Fn(Arc<Session>) -> F) -> Result<T> {
        let mut session = self.session();
        for _ in 0..MAX_CORRECTIONS {
            let error = match request(Arc::clone(&session)).await {
                Ok(response) => return Ok(response),
                Err(error) => error,
            };
            let Some(correction) = correction_in(&error) else { return Err(error) };
            let Some(options) = session.options.corrected(correction) else { return Err(error) };
            session =
                Session::new(&self.bucket.config, &self.bucket.network, options.clone(), &self.keys.credential).await?;
            *lock(&self.bucket.options) = options;
            *lock(&self.session) = Arc::clone(&session);
        }
        request(session).await
    }
}

fn correction_in(error: &Error) -> Option<&Correction> {
    error.source()?.downcast_ref()
}

struct Source {
    config: S3Config,
    environment: Environment,
    router: Router,
    sso: Sso,
    bucket: Option<Arc<Bucket>>,
}

impl Source {
    async fn resolve(&self, timeouts: &SharedTimeouts) -> Result<Arc<Bucket>> {
        let environment = self.environment.clone();
        let files = read_files(move || SharedFiles::read(&environment)).await;
        let target = Target::resolve(&self.config, &self.environment, files)?;
        let network = Network {
            authorities: target.authorities.clone(),
            router: self.router.clone(),
            timeouts: timeouts.clone(),
        };
        let options = Mutex::new(SessionOptions::new(target.location.clone()));
        Ok(Arc::new(Bucket {
            target,
            environment: self.environment.clone(),
            config: self.config.clone(),
            network,
            options,
        }))
    }
}

impl Load for Source {
    type Session = Identity;

    async fn load(&mut self, timeouts: &SharedTimeouts, programs: &Programs) -> Result<(Identity, Duration)> {
        let bucket = match &self.bucket {
            Some(bucket) => Arc::clone(bucket),
            None => self.resolve(timeouts).await?,
        };
        let target = &bucket.target;
        let services = Services {
            environment: &self.environment,
            region: &target.location.region,
            network: &bucket.network,
            programs,
        };
        let keys = target.keys.fetch(&services, &self.sso).await.map_err(|error| explain(error, target))?;

        let options = lock(&bucket.options).clone();
        let session = Session::new(&self.config, &bucket.network, options, &keys.credential).await?;
        self.bucket = Some(Arc::clone(&bucket));
        let refresh_after = keys.refresh_after;
        Ok((Identity { keys, bucket, session: Mutex::new(session) }, refresh_after))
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
