//! Completes the URL from the AWS variables and the selected profile. Nothing here reads a file or opens a connection.
//!
//! Clients of older releases do not read profiles, and mutual exclusion must hold between those clients and this one.
//! So if the URL and the variables are enough to reach a bucket, a profile never redirects the client to another
//! bucket.
use lock_core::{Finding, Result};
use lock_net::http::Endpoint;

use crate::amazon::Variant;
use crate::config::S3Config;
use crate::credentials::{Issuer, KeySource};
use crate::endpoint_settings::{EndpointSettings, server_of};
use crate::environment::Environment;
use crate::error::invalid;
use crate::location::Location;
use crate::network::Authorities;
use crate::profile::{Profile, SharedFiles, selected_profile};
use crate::target::Target;

/// Whether the profile may supply the keys. Its other settings apply in either case.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum ProfileKeys {
    Used,
    Skipped,
}

pub(crate) fn resolve(
    config: &S3Config,
    environment: &Environment,
    files: &Result<SharedFiles>,
    profile_keys: ProfileKeys,
) -> Result<Target> {
    let resolver = Resolver::new(config, environment, profile_keys)?;
    let target_without_profile = resolver.without_profile()?;
    let profile = selected_profile(environment, files);
    let needs_no_profile = target_without_profile.keys.is_explicit()
        || environment.get("AWS_WEB_IDENTITY_TOKEN_FILE").is_some()
        || profile_keys == ProfileKeys::Skipped;
    let mut target = match &profile {
        Ok(profile) => resolver.with_profile(target_without_profile, profile)?,
        // Explicit keys and a web identity need no profile, so a missing or unreadable profile is not an error for
        // them.
        Err(_) if needs_no_profile => target_without_profile,
        Err(error) => return Err(error.clone()),
    };
    target.is_server_of_keys = resolver.is_server_of_keys(&target, profile.as_ref().ok());
    target.endpoints.is_fips_region = target.location.is_fips_region;

    if config.endpoint.is_none() && target.endpoints.ignores_configured {
        refuse_ignored_endpoint(&target.location)?;
    }
    if config.requires_tls && !target.location.server.has_tls {
        return Err(invalid(format!("with_tls requires an endpoint with https://, not {}", target.location.server)));
    }
    let has_tls_files = config.tls.ca().is_some() || config.tls.identity().is_some();
    if has_tls_files && !target.location.server.has_tls {
        return Err(invalid("TLS options require an endpoint with https://"));
    }
    // Reports an unusable endpoint before any keys are fetched.
    target.location.bucket(config)?;
    Ok(target)
}

/// Returns the role that replaces a default profile that does not work. A profile that a variable names is never
/// replaced.
pub(crate) fn fallback_role(config: &S3Config, environment: &Environment) -> Option<Issuer> {
    let target = Resolver::new(config, environment, ProfileKeys::Skipped).ok()?.without_profile().ok()?;
    match target.keys {
        KeySource::Issued(issuer) if environment.profile_name().is_none() => Some(issuer),
        _ => None,
    }
}

struct Resolver<'a> {
    config: &'a S3Config,
    environment: &'a Environment,
    profile_keys: ProfileKeys,
    /// The server and the region that the URL or the variables set.
    server: Option<Endpoint>,
    region: Option<&'a str>,
}

impl<'a> Resolver<'a> {
    fn new(config: &'a S3Config, environment: &'a Environment, profile_keys: ProfileKeys) -> Result<Self> {
        let server = match &config.endpoint {
            Some(server) => Some(server.clone()),
            None => environment.service_endpoint("s3")?,
        };
        let region = config.region.as_deref().or(environment.region());
        Ok(Self { config, environment, profile_keys, server, region })
    }

    fn without_profile(&self) -> Result<Target> {
        let endpoints = EndpointSettings::read(self.environment, None);
        let location = Location::new(self.server.clone(), self.region, endpoints.s3_variant)?;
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
        Ok(Target {
            location,
            keys,
            authorities,
            endpoints,
            is_server_of_keys: true,
            profile_server: None,
            ignored_profile: None,
        })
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
        target.endpoints = EndpointSettings::read(self.environment, Some(profile));
        let variant = target.endpoints.s3_variant;
        let profile_supplies_keys = self.takes_keys_from(profile, &target);
        if has_keys_without_profile && !profile_supplies_keys {
            // Use the profile's region only if no endpoint is configured. A server other than Amazon's may accept only
            // the region that the client would send without the profile.
            if self.server.is_none() {
                target.location = Location::new(None, self.region.or(profile.get("region")), variant)?;
            }
            if let Some(file) = bundle {
                target.authorities = Authorities::SystemAndBundle(file);
            }
        } else {
            target.location = self.location_with(profile, variant)?;
            target.profile_server = server_of(profile, self.environment).ok().flatten();
            target.keys =
                if profile_supplies_keys { KeySource::Profile } else { self.platform_role(&target.location)? };
            if let Some(file) = bundle {
                target.authorities = Authorities::Bundle(file);
            }
        }
        Ok(target)
    }

    fn takes_keys_from(&self, profile: &Profile<'_>, target: &Target) -> bool {
        self.profile_keys == ProfileKeys::Used && target.keys.yields_to(profile)
    }

    /// Returns the location that the AWS CLI would use.
    fn location_with(&self, profile: &Profile<'_>, variant: Variant) -> Result<Location> {
        let server = match &self.server {
            Some(server) => Some(server.clone()),
            None => server_of(profile, self.environment)?,
        };
        Location::new(server, self.region.or(profile.get("region")), variant)
    }

    fn is_for_same_buckets(&self, profile: &Profile<'_>, target: &Target) -> bool {
        let location = if self.takes_keys_from(profile, target) {
            self.location_of_keys(profile, target)
        } else {
            self.location_with(profile, Variant::default())
        };
        location.is_ok_and(|location| location.has_same_buckets(&target.location))
    }

    /// Returns the location at which the profile's keys are valid. If the profile names a server, that is the location,
    /// even if the URL names a different one.
    fn location_of_keys(&self, profile: &Profile<'_>, target: &Target) -> Result<Location> {
        let region = profile.get("region");
        match server_of(profile, self.environment) {
            Ok(Some(server)) => Location::new(Some(server), None, Variant::default()),
            Ok(None) if region.is_some() && target.location.is_amazon() => {
                Location::new(None, region, Variant::default())
            }
            _ => self.location_with(profile, Variant::default()),
        }
    }

    /// Returns whether the AWS CLI, or this client without the URL's `endpoint`, would send the keys to the target.
    fn is_server_of_keys(&self, target: &Target, profile: Option<&Profile<'_>>) -> bool {
        let leads_to_target = |profile: Option<&Profile<'_>>| {
            let settings = EndpointSettings::read(self.environment, profile);
            let server = settings.configured("s3", self.environment, profile);
            let region = self.environment.region().or(profile.and_then(|profile| profile.get("region")));
            let location = server.and_then(|server| Location::new(server, region.or(self.region), Variant::default()));
            location.is_ok_and(|location| location.has_same_buckets(&target.location))
        };
        match target.keys {
            KeySource::Configured(_) => true,
            KeySource::Profile => leads_to_target(profile),
            _ => leads_to_target(profile) || leads_to_target(None),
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

/// Fails if a variable has selected `location`, and the AWS CLI would ignore that variable and use Amazon S3.
///
/// Neither server is safe to assume. The keys may not be meant for the variable's server, but the clients of older
/// releases keep their locks there.
fn refuse_ignored_endpoint(location: &Location) -> Result<()> {
    let Location { server, region, .. } = location;
    let amazon = Location::new(None, Some(region), Variant::default())?;
    if location.has_same_buckets(&amazon) {
        return Ok(());
    }
    Err(invalid(format!(
        "a variable sets the endpoint {server}, but AWS_IGNORE_CONFIGURED_ENDPOINT_URLS or the profile disables it; \
         add endpoint={server} to the URL for the locks there, or endpoint={} for Amazon S3",
        amazon.server
    )))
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

#[cfg(test)]
mod tests;
