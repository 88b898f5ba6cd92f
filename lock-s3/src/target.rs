//! Completes the URL from the AWS variables and the selected profile. Nothing here reads a file or opens a connection.
//!
//! Clients of older releases do not read profiles, and mutual exclusion must hold between those clients and this one.
//! So if the URL and the variables are enough to reach a bucket, a profile never redirects the client to another
//! bucket.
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

/// Exported keys cause a warning if they expire within this time. The AWS CLI replaces keys this long before they
/// expire.
const EXPIRY_WARNING: Duration = Duration::from_secs(15 * 60);

/// Where requests go, and how they are authenticated. Once a client has loaded its keys, its target never changes.
pub(crate) struct Target {
    pub(crate) location: Location,
    pub(crate) keys: KeySource,
    pub(crate) authorities: Authorities,
    /// A warning that explains why the profile is ignored. It is set only if the AWS CLI would use the profile.
    pub(crate) ignored_profile: Option<Finding>,
}

impl Target {
    pub(crate) fn resolve(config: &S3Config, environment: &Environment, files: Result<SharedFiles>) -> Result<Self> {
        let resolver = Resolver::new(config, environment)?;
        let target_without_profile = resolver.without_profile()?;
        let profile = match &files {
            Ok(files) => files.selected(environment),
            Err(error) => Err(error.clone()),
        };
        let needs_no_profile =
            target_without_profile.keys.is_explicit() || environment.get("AWS_WEB_IDENTITY_TOKEN_FILE").is_some();
        let target = match profile {
            Ok(profile) => resolver.with_profile(target_without_profile, &profile)?,
            // Explicit keys and a web identity need no profile, so a missing or unreadable profile is not an error for
            // them.
            Err(_) if needs_no_profile => target_without_profile,
            Err(error) => return Err(error),
        };

        if config.requires_tls && !target.location.server.has_tls {
            return Err(invalid(format!(
                "with_tls requires an endpoint with https://, not {}",
                target.location.server
            )));
        }
        let has_tls_files = config.tls.ca().is_some() || config.tls.identity().is_some();
        if has_tls_files && !target.location.server.has_tls {
            return Err(invalid("TLS options require an endpoint with https://"));
        }
        // Reports an unusable endpoint before any keys are fetched.
        target.location.bucket(config)?;
        Ok(target)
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

struct Resolver<'a> {
    config: &'a S3Config,
    environment: &'a Environment,
    /// The server and the region that the URL or the variables set.
    server: Option<Endpoint>,
    region: Option<&'a str>,
}

impl<'a> Resolver<'a> {
    fn new(config: &'a S3Config, environment: &'a Environment) -> Result<Self> {
        let server = match &config.endpoint {
            Some(server) => Some(server.clone()),
            None => environment.service_endpoint("s3")?,
        };
        let region =
            config.region.as_deref().or(environment.get("AWS_REGION")).or(environment.get("AWS_DEFAULT_REGION"));
        Ok(Self { config, environment, server, region })
    }

    fn without_profile(&self) -> Result<Target> {
        let location = Location::new(self.server.clone(), self.region)?;
        let keys = if let Some(key) = &self.config.keys {
            KeySource::Configured(key.clone())
        } else if let Some(keys) = KeySource::in_variables(self.environment)? {
            keys
        } else if let Some(issuer) = Issuer::web_identity(self.environment)? {
            KeySource::Issued(issuer)
        } else if self.environment.get("AWS_PROFILE").is_some() {
            // Match the clients that do not read profiles. They fail if `AWS_PROFILE` is set, rather than use the role
            // of the container or instance. They ignore `AWS_DEFAULT_PROFILE`, so it is not checked here.
            KeySource::Missing
        } else {
            self.platform_role(&location)?
        };
        let authorities = match self.environment.get("AWS_CA_BUNDLE") {
            Some(file) => Authorities::Bundle(file.into()),
            None => Authorities::System,
        };
        Ok(Target { location, keys, authorities, ignored_profile: None })
    }

    /// Applies the profile to the target that the URL and the variables alone select.
    fn with_profile(&self, mut target: Target, profile: &Profile<'_>) -> Result<Target> {
        let has_keys_without_profile = !matches!(target.keys, KeySource::Missing);
        if has_keys_without_profile && !self.is_for_same_buckets(profile, &target) {
            target.ignored_profile = Some(ignored_profile_warning(profile, &target));
            return Ok(target);
        }

        // `AWS_CA_BUNDLE` overrides the profile's bundle.
        let bundle = match target.authorities {
            Authorities::System => profile.get("ca_bundle").map(|path| self.environment.expand_home(path)),
            _ => None,
        };
        let profile_supplies_keys = target.keys.yields_to(profile);
        if has_keys_without_profile && !profile_supplies_keys {
            // Use the profile's region only if no endpoint is configured. A server other than Amazon's may accept only
            // the region that the client would send without the profile.
            if self.server.is_none() {
                target.location = Location::new(None, self.region.or(profile.get("region")))?;
            }
            if let Some(file) = bundle {
                target.authorities = Authorities::SystemAndBundle(file);
            }
        } else {
            target.location = self.location_with(profile)?;
            target.keys =
                if profile_supplies_keys { KeySource::Profile } else { self.platform_role(&target.location)? };
            if let Some(file) = bundle {
                target.authorities = Authorities::Bundle(file);
            }
        }
        Ok(target)
    }

    /// Returns the location that the AWS CLI would use.
    fn location_with(&self, profile: &Profile<'_>) -> Result<Location> {
        let server = match &self.server {
            Some(server) => Some(server.clone()),
            None => profile.endpoint("s3", self.environment)?,
        };
        Location::new(server, self.region.or(profile.get("region")))
    }

    fn is_for_same_buckets(&self, profile: &Profile<'_>, target: &Target) -> bool {
        let profile_supplies_keys = target.keys.yields_to(profile);
        let location =
            if profile_supplies_keys { self.location_of_keys(profile, target) } else { self.location_with(profile) };
        location.is_ok_and(|location| location.has_same_buckets(&target.location))
    }

    /// Returns the location at which the profile's keys are valid. If the profile names a server, that is the location,
    /// even if the URL names a different one.
    fn location_of_keys(&self, profile: &Profile<'_>, target: &Target) -> Result<Location> {
        let region = profile.get("region");
        match profile.endpoint("s3", self.environment) {
            Ok(Some(server)) => Location::new(Some(server), None),
            Ok(None) if region.is_some() && target.location.is_amazon() => Location::new(None, region),
            _ => self.location_with(profile),
        }
    }

    /// Selects the role of the container, or else that of the instance.
    fn platform_role(&self, location: &Location) -> Result<KeySource> {
        let issuer = match Issuer::container(self.environment)? {
            Some(container) => Some(container),
            None => Issuer::instance(self.environment, location.is_in_aws())?,
        };
        Ok(issuer.map_or(KeySource::Missing, KeySource::Issued))
    }
}

fn ignored_profile_warning(profile: &Profile<'_>, target: &Target) -> Finding {
    let found =
        format!("{} is not used, since it is for another server than {}", profile.describe(), target.location.server);
    let remedy = if target.keys.is_explicit() {
        "set endpoint= and region= in the URL"
    } else {
        "to use the profile, name it in AWS_PROFILE, and unset any web identity"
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
