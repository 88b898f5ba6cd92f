//! Keeps a session token from a server that only an enclosing lockctl has selected.
//!
//! `lockctl run` writes the endpoint that it has found in its environment into the URL for its command. The command may
//! then switch to keys for another server. A signature reveals no secret, but temporary keys send their session token
//! with each request. So the outer run also exports a variable, which marks the endpoint as inherited, and identifies
//! the keys that it has used there.
use lock_core::Result;
use lock_core::internal::shell_word;
use lock_net::http::Endpoint;
use sha2::{Digest, Sha256};

use crate::config::S3Config;
use crate::credentials::Keys;
use crate::environment::{Environment, OUTER_PREFIX};
use crate::error::invalid;
use crate::location::Location;
use crate::target::Target;

/// The variables that select an issuer of keys, without changing the description of their origin.
const SOURCE_VARIABLES: [&str; 4] = [
    "AWS_CONFIG_FILE",
    "AWS_SHARED_CREDENTIALS_FILE",
    "AWS_CONTAINER_CREDENTIALS_FULL_URI",
    "AWS_CONTAINER_CREDENTIALS_RELATIVE_URI",
];

/// Returns the variable to export, if a nested run should not get the one of this process.
pub(crate) fn variable(config: &S3Config, location: &Location, fingerprint: String) -> Option<(String, String)> {
    let value = if config.endpoint.is_none() {
        fingerprint
    } else if may_be_inherited(config) {
        return None;
    } else {
        // The user has written the endpoint, but the exported URL may equal that of an enclosing run.
        String::new()
    };
    Some((variable_name(config, location), value))
}

/// Fails if the endpoint is inherited, and neither the environment nor the outer run has paired it with these keys.
pub(crate) fn check_keys(config: &S3Config, target: &Target, environment: &Environment, keys: &Keys) -> Result<()> {
    let Some(outer_keys) = environment.get(&variable_name(config, &target.location)) else { return Ok(()) };
    if !may_be_inherited(config) || target.is_server_of_keys || outer_keys == fingerprint(target, environment, keys) {
        return Ok(());
    }
    let server = &target.location.server;
    Err(invalid(format!(
        "the enclosing lockctl uses {server}, but this run has temporary keys for another server, from {}; restore the \
         AWS settings of the enclosing run, or set AWS_ENDPOINT_URL_S3={} to send these keys there",
        keys.origin,
        shell_word(&server.to_string())
    )))
}

/// An exported URL always has both options.
fn may_be_inherited(config: &S3Config) -> bool {
    config.endpoint.is_some() && config.region.is_some()
}

fn variable_name(config: &S3Config, location: &Location) -> String {
    let url = format!("{} {} {} {}", location.server, location.region, config.bucket, config.prefix);
    format!("{OUTER_PREFIX}{}", checksum(&url))
}

/// Identifies keys without a secret. An issuer returns another key ID each time, so its settings take that place.
pub(crate) fn fingerprint(target: &Target, environment: &Environment, keys: &Keys) -> String {
    if !keys.is_issued {
        return checksum(&keys.credential.key_id);
    }
    let sources = SOURCE_VARIABLES.map(|name| environment.get(name));
    let server = target.profile_server.as_ref().map(Endpoint::to_string);
    checksum(&format!("{} {server:?} {sources:?}", keys.origin))
}

fn checksum(text: &str) -> String {
    Sha256::digest(text).iter().take(8).map(|byte| format!("{byte:02X}")).collect()
}
