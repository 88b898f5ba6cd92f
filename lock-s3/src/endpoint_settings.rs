//! The variables and the settings of a profile that select the endpoint of each service.
use lock_core::Result;
use lock_net::http::Endpoint;

use crate::amazon::Variant;
use crate::environment::Environment;
use crate::ini;
use crate::profile::Profile;

#[derive(Clone, Copy)]
pub(crate) struct EndpointSettings {
    /// Whether the AWS CLI would ignore the endpoints in the variables and in the profile.
    pub(crate) ignores_configured: bool,
    pub(crate) s3_variant: Variant,
    issuer_variant: Variant,
    /// Whether the name of the bucket's region selects the FIPS endpoints. STS uses that region, but SSO has its own.
    pub(crate) is_fips_region: bool,
}

impl EndpointSettings {
    pub(crate) fn read(environment: &Environment, profile: Option<&Profile<'_>>) -> Self {
        let flag = |key: &str| {
            let in_variable = environment.get(&format!("AWS_{}", key.to_uppercase()));
            in_variable.or(profile.and_then(|profile| profile.get(key))).is_some_and(is_true)
        };
        let issuer_variant = Variant { fips: flag("use_fips_endpoint"), dual_stack: flag("use_dualstack_endpoint") };
        let mut s3_variant = issuer_variant;
        if let Some(for_s3) = profile.and_then(|profile| ini::nested(profile.get("s3")?, "use_dualstack_endpoint")) {
            s3_variant.dual_stack = is_true(for_s3);
        }
        let ignores_configured = flag("ignore_configured_endpoint_urls");
        Self { ignores_configured, s3_variant, issuer_variant, is_fips_region: false }
    }

    /// Returns the endpoint that the variables or the profile set for `service`, such as `s3`.
    pub(crate) fn configured(
        self,
        service: &str,
        environment: &Environment,
        profile: Option<&Profile<'_>>,
    ) -> Result<Option<Endpoint>> {
        if self.ignores_configured {
            return Ok(None);
        }
        match (environment.service_endpoint(service)?, profile) {
            (None, Some(profile)) => profile.endpoint(service),
            (in_variables, _) => Ok(in_variables),
        }
    }

    /// Returns Amazon's endpoint for a service that issues keys.
    pub(crate) fn default_issuer(self, service: &str, region: &str) -> Result<Endpoint> {
        let fips = self.issuer_variant.fips || (self.is_fips_region && service == "sts");
        Variant { fips, ..self.issuer_variant }.issuer_endpoint(service, region)
    }
}

/// Returns the S3 server that the profile itself names.
pub(crate) fn server_of(profile: &Profile<'_>, environment: &Environment) -> Result<Option<Endpoint>> {
    if EndpointSettings::read(environment, Some(profile)).ignores_configured {
        Ok(None)
    } else {
        profile.endpoint("s3")
    }
}

fn is_true(value: &str) -> bool {
    value.eq_ignore_ascii_case("true")
}
