use std::time::Duration;

use lock_core::{Clock, Finding, Result};
use lock_net::http::Endpoint;

use crate::credentials::{KeySource, parse_time};
use crate::endpoint_settings::{EndpointSettings, server_of};
use crate::environment::Environment;
use crate::error::invalid;
use crate::location::Location;
use crate::network::Authorities;
use crate::profile::{SharedFiles, selected_profile};

/// Exported keys cause a warning if they expire within this time. The AWS CLI replaces keys this long before they
/// expire.
const EXPIRY_WARNING: Duration = Duration::from_secs(15 * 60);

/// Where requests go, and how they are authenticated. Once a client has loaded its keys, its target never changes.
pub(crate) struct Target {
    pub(crate) location: Location,
    pub(crate) keys: KeySource,
    pub(crate) authorities: Authorities,
    pub(crate) endpoints: EndpointSettings,
    /// Whether the keys would go to the same server if the URL had no `endpoint`.
    pub(crate) is_server_of_keys: bool,
    /// The server that the profile has named, if the keys are the profile's.
    pub(crate) profile_server: Option<Endpoint>,
    /// A warning that explains why the profile is ignored. It is set only if the AWS CLI would use the profile.
    pub(crate) ignored_profile: Option<Finding>,
}

impl Target {
    /// Fails if the keys are those of a profile whose server has changed. Its new session token is not meant for ours.
    pub(crate) fn check_profile(&self, environment: &Environment, files: &Result<SharedFiles>) -> Result<()> {
        if !matches!(self.keys, KeySource::Profile) {
            return Ok(());
        }
        let profile = selected_profile(environment, files)?;
        let server = server_of(&profile, environment).ok().flatten();
        if server != self.profile_server && server.as_ref() != Some(&self.location.server) {
            return Err(invalid(format!(
                "{} has new temporary keys, and no longer names {}",
                profile.describe(),
                self.location.server
            )));
        }
        Ok(())
    }

    /// Returns the warnings about the environment.
    pub(crate) fn warnings(&self, environment: &Environment) -> Vec<Finding> {
        let mut warnings = Vec::from_iter(self.ignored_profile.clone());
        if matches!(self.keys, KeySource::Variables(_)) {
            warnings.extend(expiry_warning(environment));
        }
        if self.endpoints.s3_variant.fips && !self.location.server.address.host.contains("-fips") {
            warnings.push(Finding::warning(
                "environment",
                format!("FIPS endpoints are requested, but the configured endpoint is {}", self.location.server),
                "the connection may not comply with FIPS 140",
                "remove the endpoint, or set AWS_USE_FIPS_ENDPOINT=false",
            ));
        }
        warnings
    }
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
