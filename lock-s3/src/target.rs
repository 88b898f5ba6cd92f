//! Completes the URL from the AWS variables and the selected profile. Nothing here reads a file or opens a connection.
//!
//! Clients that do not read profiles must exclude those that do. So if the URL and the variables are enough to reach a
//! bucket, a profile never leads to another one.
use std::time::Duration;

use lock_core::{Clock, Finding, Result};
use lock_net::http::Endpoint;

use crate::config::S3Config;
use crate::credentials::{Issuer, KeySource, parse_time};
use crate::environment::Environment;
use crate::error::invalid;
use crate::location::Location;
use crate::network::Authorities;
use crate::profile::{Profile, SharedFiles};

/// The AWS CLI replaces keys this long before they expire.
const EXPIRY_WARNING: Duration = Duration::from_secs(15 * 60);

/// Where requests go, and how they are authenticated. A client keeps its first one.
pub(crate) struct Target {
    pub(crate) location: Location,
    pub(crate) keys: KeySource,
    pub(crate) authorities: Authorities,
    /// Why the profile is not used, if the AWS CLI would use it.
    pub(crate) ignored_profile: Option<Finding>,
}

/// The server and the region that the URL or the variables set.
struct Stated<'a> {
    server: Option<Endpoint>,
    region: Option<&'a str>,
}

impl Target {
    pub(crate) fn resolve(config: &S3Config, environment: &Environment, files: Result<SharedFiles>) -> Result<Self> {
        let stated = Stated {
            server: config.endpoint.clone().map_or_else(|| environment.service_endpoint("s3"), |it| Ok(Some(it)))?,
            region: config
                .region
                .as_deref()
                .or(environment.get("AWS_REGION"))
                .or(environment.get("AWS_DEFAULT_REGION")),
        };
        let plain = Self::without_profile(config, environment, &stated)?;
        let profile = files.as_ref().map_err(Clone::clone).and_then(|files| files.selected(environment));
        let target = match profile {
            Ok(profile) => plain.with_profile(environment, &stated, &profile)?,
            // These keys need no profile.
            Err(_) if plain.keys.is_explicit() || environment.get("AWS_WEB_IDENTITY_TOKEN_FILE").is_some() => plain,
            Err(error) => return Err(error),
        };
        if !target.location.server.has_tls && (config.tls.ca().is_some() || config.tls.identity().is_some()) {
            return Err(invalid("TLS options require an endpoint with https://"));
        }
        target.location.bucket(config)?;
        Ok(target)
    }

    fn without_profile(config: &S3Config, environment: &Environment, stated: &Stated<'_>) -> Result<Self> {
        let location = Location::new(stated.server.clone(), stated.region)?;
        let keys = if let Some((id, secret)) = &config.keys {
            KeySource::Url(id.clone(), secret.clone())
        } else if let Some(keys) = KeySource::in_variables(environment)? {
            keys
        } else if let Some(issuer) = Issuer::web_identity(environment)? {
            KeySource::Issued(issuer)
        } else if environment.profile_name().is_some() {
            // The profile decides whether the platform's role is used.
            KeySource::Missing
        } else {
            platform(environment, &location)?
        };
        let authorities =
            environment.get("AWS_CA_BUNDLE").map_or(Authorities::System, |it| Authorities::Bundle(it.into()));
        Ok(Self { location, keys, authorities, ignored_profile: None })
    }

    fn with_profile(mut self, environment: &Environment, stated: &Stated<'_>, profile: &Profile<'_>) -> Result<Self> {
        let supplies_keys = self.keys.yields_to(profile);
        let server = profile.endpoint("s3", environment);
        let region = profile.get("region");
        let combined = match &stated.server {
            Some(server) => Location::new(Some(server.clone()), stated.region.or(region)),
            None => server.clone().and_then(|server| Location::new(server, stated.region.or(region))),
        };
        let bundle = match self.authorities {
            Authorities::System => profile.get("ca_bundle").map(|path| environment.expand_home(path)),
            _ => None,
        };
        if !matches!(self.keys, KeySource::Missing) {
            // The profile's keys are only of use on its own server, whichever one the URL names.
            let expected = match server {
                Ok(Some(server)) if supplies_keys => Location::new(Some(server), None),
                Ok(None) if supplies_keys && region.is_some() && self.location.is_amazon() => {
                    Location::new(None, region)
                }
                _ => combined.clone(),
            };
            if !expected.is_ok_and(|location| location.has_same_buckets(&self.location)) {
                self.ignored_profile = Some(ignored(profile, &self));
                return Ok(self);
            }
            if !supplies_keys {
                // Another server than Amazon's may accept only the region that it gets without the profile.
                if stated.server.is_none() {
                    self.location = Location::new(None, stated.region.or(region))?;
                }
                self.authorities = bundle.map_or(self.authorities, Authorities::SystemAndBundle);
                return Ok(self);
            }
        }
        self.location = combined?;
        self.keys = if supplies_keys { KeySource::Profile } else { platform(environment, &self.location)? };
        self.authorities = bundle.map_or(self.authorities, Authorities::Bundle);
        Ok(self)
    }

    /// Returns the warnings about the environment.
    pub(crate) fn warnings(&self, environment: &Environment) -> Vec<Finding> {
        let mut warnings = Vec::from_iter(self.ignored_profile.clone());
        if matches!(self.keys, KeySource::Variables(_)) {
            warnings.extend(expiry_warning(environment));
        }
        warnings
    }
}

fn platform(environment: &Environment, location: &Location) -> Result<KeySource> {
    let issuer = match Issuer::container(environment)? {
        Some(container) => Some(container),
        None => Issuer::instance(environment, location.is_in_aws())?,
    };
    Ok(issuer.map_or(KeySource::Missing, KeySource::Issued))
}

fn ignored(profile: &Profile<'_>, target: &Target) -> Finding {
    let found =
        format!("{} is not used, since it is for another server than {}", profile.describe(), target.location.server);
    let remedy = match target.keys {
        KeySource::Url(..) | KeySource::Variables(_) => "set endpoint= and region= in the URL",
        _ => "to use the profile, name it in AWS_PROFILE, and unset any web identity",
    };
    Finding::warning("environment", found, "the AWS CLI may use another bucket or identity", remedy)
}

fn expiry_warning(environment: &Environment) -> Option<Finding> {
    let expiry = parse_time(environment.get("AWS_CREDENTIAL_EXPIRATION")?)?;
    let found = match expiry.duration_since(Clock::wall()) {
        Ok(left) if left > EXPIRY_WARNING => return None,
        Ok(left) => {
            format!("the exported keys expire in {}", humantime::format_duration(Duration::from_secs(left.as_secs())))
        }
        Err(_) => "the exported keys have expired, according to AWS_CREDENTIAL_EXPIRATION".to_owned(),
    };
    let remedy = "unset them and set AWS_PROFILE, whose keys are refreshed";
    Some(Finding::warning("environment", found, "a holder then loses its lock", remedy))
}

#[cfg(test)]
mod tests;
