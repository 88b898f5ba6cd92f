//! Assumes a role: sends a signed request to STS, which returns temporary keys for the role.
use hyper::Request;
use hyper::header::CONTENT_TYPE;
use lock_core::{Result, Secret};
use lock_net::http::Endpoint;
use object_store::aws::AwsAuthorizer;
use url::form_urlencoded::Serializer;

use super::keys::{Keys, SESSION_NAME, Services, parse_time};
use crate::crypto::Crypto;
use crate::environment::parse_url;
use crate::error::{element, from_store, invalid, malformed};
use crate::profile::Profile;

/// The settings of a profile, and their names in the request.
const PARAMETERS: [(&str, &str); 3] =
    [("role_arn", "RoleArn"), ("external_id", "ExternalId"), ("duration_seconds", "DurationSeconds")];

pub(super) async fn assume(
    profile: &Profile<'_>,
    keys: &Keys,
    sts: &Endpoint,
    services: &Services<'_>,
) -> Result<Keys> {
    let url = parse_url(&format!("{sts}/"), "the endpoint of STS")?;
    let request = Request::post(url.as_str()).header(CONTENT_TYPE, "application/x-www-form-urlencoded");
    let mut request = request.body(form(profile).into()).map_err(|_| invalid("invalid endpoint of STS"))?;
    let signer = AwsAuthorizer::new(&keys.credential, "sts", services.region).with_crypto(&Crypto);
    signer.try_authorize(&mut request, None).map_err(from_store)?;

    // The signature covers the host as `url` spells it, so the transport must use `url` and not `sts`.
    let mut transport = services.network.issuer_transport(&url.as_str().parse()?).await?;
    transport.secret = keys.credential.token.as_ref().map(Secret::new);
    let response = transport.send(request).await?;

    let body = String::from_utf8_lossy(response.body());
    let field = |name| element(&body, name).map(str::trim).ok_or_else(|| malformed(name));
    let origin = format!("{}, then the role {}", keys.origin, profile.get("role_arn").unwrap_or_default());
    let role_keys = Keys::new(field("AccessKeyId")?, field("SecretAccessKey")?, Some(field("SessionToken")?), origin)?;
    Ok(role_keys.expiring(parse_time(field("Expiration")?)))
}

fn form(profile: &Profile<'_>) -> String {
    let mut form = Serializer::new(String::new());
    form.append_pair("Action", "AssumeRole").append_pair("Version", "2011-06-15");
    form.append_pair("RoleSessionName", profile.get("role_session_name").unwrap_or(SESSION_NAME));
    for (setting, parameter) in PARAMETERS {
        if let Some(value) = profile.get(setting) {
            form.append_pair(parameter, value);
        }
    }
    form.finish()
}
