//! The keys that sign requests, and the context in which a source fetches them.
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use lock_core::{Clock, Credentials, Result, Secret};
use lock_net::http::{Endpoint, Programs};
use object_store::aws::AwsCredential;
use reqsign_core::time::Timestamp;

use crate::endpoint_settings::EndpointSettings;
use crate::environment::Environment;
use crate::error::invalid;
use crate::network::Network;
use crate::profile::Profile;

/// How often keys are reloaded by default. That picks up changed files. It is also often enough for the keys of a
/// container or an instance, which are replaced several minutes before they expire.
const REREAD_INTERVAL: Duration = Duration::from_secs(60);

/// The longest time between two refreshes of temporary keys. It is half of their default lifetime of an hour.
const MAX_REFRESH_INTERVAL: Duration = Duration::from_secs(30 * 60);

/// The name under which an assumed role appears in CloudTrail, unless the configuration sets one.
pub(super) const SESSION_NAME: &str = "fencelock";

pub(crate) struct Keys {
    pub(crate) credential: Arc<AwsCredential>,
    /// The source of the keys, such as "the instance's role". A finding shows it after the words "the keys are from".
    pub(crate) origin: String,
    /// Whether the source may return different keys for each request.
    pub(crate) is_issued: bool,
    pub(crate) refresh_after: Duration,
}

impl Keys {
    /// Validates the ID and the token, since `object_store` panics on a value that is invalid in an HTTP header.
    pub(super) fn new(id: &str, secret: &str, token: Option<&str>, origin: impl Into<String>) -> Result<Self> {
        let is_printable = |text: &str| text.bytes().all(|byte| byte.is_ascii_graphic());
        let is_valid = !id.is_empty() && is_printable(id) && token.is_none_or(is_printable);
        if !is_valid {
            return Err(invalid("invalid access key ID or session token: expected one word of ASCII"));
        }
        let credential = AwsCredential { key_id: id.into(), secret_key: secret.into(), token: token.map(Into::into) };
        Ok(Self {
            credential: Arc::new(credential),
            origin: origin.into(),
            is_issued: false,
            refresh_after: REREAD_INTERVAL,
        })
    }

    pub(super) fn from_credentials(keys: &Credentials, default_id: &str, origin: &str) -> Result<Self> {
        let token = keys.session_token.as_ref().map(Secret::expose);
        Self::new(keys.user.as_deref().unwrap_or(default_id), keys.password.expose(), token, origin)
    }

    /// Schedules the refresh for when half of the time until `expiry` has passed, or after `MAX_REFRESH_INTERVAL` if
    /// that is sooner.
    pub(super) fn expiring(self, expiry: Option<SystemTime>) -> Self {
        let left = match expiry {
            Some(expiry) => expiry.duration_since(Clock::wall()).unwrap_or_default(),
            None => Duration::MAX,
        };
        Self { is_issued: true, refresh_after: MAX_REFRESH_INTERVAL.min(left / 2), ..self }
    }
}

/// What a source needs to reach the services that issue keys.
pub(crate) struct Services<'a> {
    pub(crate) environment: &'a Environment,
    pub(crate) endpoints: EndpointSettings,
    pub(crate) region: &'a str,
    pub(crate) network: &'a Network,
    pub(crate) programs: &'a Programs,
}

impl Services<'_> {
    /// Returns the endpoint that the variables or the profile set for `service`. If they set none, returns Amazon's
    /// endpoint in `region`. `aws_host` is the start of that endpoint's host name, such as `portal.sso`.
    pub(super) fn endpoint(
        &self,
        service: &str,
        profile: Option<&Profile<'_>>,
        aws_host: &str,
        region: &str,
    ) -> Result<Endpoint> {
        match self.endpoints.configured(service, self.environment, profile)? {
            Some(endpoint) => Ok(endpoint),
            None => self.endpoints.default_issuer(aws_host, region),
        }
    }

    pub(super) fn sts(&self, profile: Option<&Profile<'_>>) -> Result<Endpoint> {
        self.endpoint("sts", profile, "sts", self.region)
    }
}

/// Parses a time in RFC 3339, with any offset.
pub(crate) fn parse_time(text: &str) -> Option<SystemTime> {
    text.parse().ok().map(Timestamp::as_system_time)
}
