//! Sends each request with the selected keys, or with the platform's role if the default profile does not work.
//!
//! An image or a CI runner often has a default profile that was never meant for this job. The role reaches the same
//! buckets as that profile, because a profile for other buckets is [ignored](crate::resolver).
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};

use lock_core::internal::lock;
use lock_core::{Error, Finding, ResolvedOptions, Result};
use lock_net::http::{Operation, Rotation, Router, Verdict};
use lock_net::{ConnectionLog, SharedTimeouts};

use crate::config::S3Config;
use crate::credentials::Issuer;
use crate::environment::Environment;
use crate::identity::{Identity, Source};
use crate::resolver::{ProfileKeys, fallback_role};
use crate::session::Session;

pub(crate) struct Sessions {
    selected: Arc<Rotation<Source>>,
    /// Cleared once the files are read, if the selected keys turn out not to be those of a profile.
    needs_profile: Arc<AtomicBool>,
    /// It is `None` if a variable names a profile, or if the platform has no role.
    role: Option<Role>,
    /// The error of the default profile, while the role is used instead.
    profile_error: Mutex<Option<Error>>,
    log: ConnectionLog,
}

struct Role {
    rotation: Arc<Rotation<Source>>,
    /// Whether a variable shows that the role exists. For an instance's role, that is only a guess.
    is_configured: bool,
}

/// The error of a request with one source of keys.
enum Failure {
    /// The keys cannot be fetched, or the server has refused them.
    Keys(Error),
    Request(Error),
}

impl Sessions {
    pub(crate) fn new(config: &S3Config, timeouts: &SharedTimeouts) -> Self {
        let environment = Environment::current();
        let router = Router::from_env(config.uses_proxy);
        let source = |profile_keys| Source::new(config.clone(), environment.clone(), router.clone(), profile_keys);
        let role = fallback_role(config, &environment).map(|issuer| Role {
            rotation: Rotation::new(source(ProfileKeys::Skipped), timeouts.clone()),
            is_configured: !matches!(issuer, Issuer::Instance(_)),
        });
        let selected = source(ProfileKeys::Used);
        Self {
            needs_profile: Arc::clone(&selected.needs_profile),
            selected: Rotation::new(selected, timeouts.clone()),
            role,
            profile_error: Mutex::default(),
            log: ConnectionLog::default(),
        }
    }

    /// Sends a request with the keys that have last worked. If they fail, tries the other source, if there is one.
    pub(crate) async fn call<T, F: Future<Output = Result<T>>>(
        &self,
        operation: Operation,
        request: impl Fn(Arc<Session>) -> F,
    ) -> Result<T> {
        let used_role = self.role_in_use();
        let first = used_role.map_or(&self.selected, |role| &role.rotation);
        let error = match send(first, operation, &request).await {
            Ok(response) => return Ok(response),
            Err(Failure::Request(error)) => return Err(error),
            Err(Failure::Keys(error)) => error,
        };
        let Some(role) = self.role.as_ref().filter(|_| self.needs_profile.load(Ordering::Relaxed)) else {
            return Err(error);
        };

        let second = if used_role.is_some() { &self.selected } else { &role.rotation };
        match send(second, operation, &request).await {
            Ok(response) if used_role.is_some() => {
                *lock(&self.profile_error) = None;
                Ok(response)
            }
            Ok(response) => {
                self.log.profile_skipped(&error);
                *lock(&self.profile_error) = Some(error);
                Ok(response)
            }
            Err(Failure::Request(other)) => Err(other),
            // A retry may succeed with the role.
            Err(Failure::Keys(other)) if role.is_configured && other.is_short_lived() => Err(other.in_context(error)),
            Err(Failure::Keys(_)) => Err(error),
        }
    }

    fn role_in_use(&self) -> Option<&Role> {
        self.role.as_ref().filter(|_| lock(&self.profile_error).is_some())
    }

    fn identity(&self) -> Option<Arc<Identity>> {
        self.role_in_use().map_or(&self.selected, |role| &role.rotation).loaded()
    }

    /// Returns the current session, without loading one.
    pub(crate) fn loaded(&self) -> Option<Arc<Session>> {
        self.identity().map(|identity| identity.session())
    }

    /// Describes the source of the keys, once they are loaded.
    pub(crate) fn findings(&self) -> Vec<Finding> {
        let Some(identity) = self.identity() else { return Vec::new() };
        let mut findings = identity.findings();
        if let Some(error) = &*lock(&self.profile_error) {
            findings.push(Finding::warning(
                "environment",
                format!("the keys are from {}, since the default profile does not work: {error}", identity.keys.origin),
                "the AWS CLI would fail here",
                "fix or remove the profile, or set AWS_PROFILE=default to require it",
            ));
        }
        findings
    }

    pub(crate) fn resolved_options(&self) -> ResolvedOptions {
        self.identity().map(|identity| identity.resolved_options()).unwrap_or_default()
    }
}

async fn send<T, F: Future<Output = Result<T>>>(
    rotation: &Arc<Rotation<Source>>,
    operation: Operation,
    request: &impl Fn(Arc<Session>) -> F,
) -> Result<T, Failure> {
    rotation.session().await.map_err(Failure::Keys)?;
    let result = rotation.call(operation, |identity| identity.call(request), |_| Verdict::Accepted).await;
    result.map_err(|error| {
        if Verdict::of(&error, operation).is_refusal() { Failure::Keys(error) } else { Failure::Request(error) }
    })
}
