//! Keeps a session token from a server that only an enclosing lockctl has selected.
//!
//! `lockctl run` writes the endpoint that it has found in its environment into the URL for its command. The command may
//! then switch to keys for another server. A signature reveals no secret, but temporary keys send their session token
//! with each request. So the outer run also exports a variable, which marks the endpoint as inherited, and identifies
//! the keys that it has used there.
use lock_core::Result;
use sha2::{Digest, Sha256};

use crate::config::S3Config;
use crate::credentials::Keys;
use crate::environment::{Environment, OUTER_PREFIX};
use crate::error::invalid;
use crate::location::Location;

/// Returns the variable to export, if a nested run should not get the one of this process.
pub(crate) fn variable(config: &S3Config, location: &Location, keys: &Keys) -> Option<(String, String)> {
    let value = if config.endpoint.is_none() {
        fingerprint(keys)
    } else if may_be_inherited(config) {
        return None;
    } else {
        // The user has written the endpoint, but the exported URL may equal that of an enclosing run.
        String::new()
    };
    Some((variable_name(config, location), value))
}

/// Checks keys that the environment does not pair with `location`.
pub(crate) fn check_keys(config: &S3Config, location: &Location, keys: &Keys, environment: &Environment) -> Result<()> {
    let Some(outer_keys) = environment.get(&variable_name(config, location)) else { return Ok(()) };
    if !may_be_inherited(config) || keys.credential.token.is_none() || outer_keys == fingerprint(keys) {
        return Ok(());
    }
    let Location { server, .. } = location;
    Err(invalid(format!(
        "the enclosing lockctl uses {server}, but this run has temporary keys for another server, from {}; restore the \
         AWS settings of the enclosing run, or set AWS_ENDPOINT_URL_S3={server} to send these keys there",
        keys.origin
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

/// Identifies keys without a secret. An issuer returns another key ID for each request, so its origin takes that place.
fn fingerprint(keys: &Keys) -> String {
    checksum(if keys.is_issued { &keys.origin } else { &keys.credential.key_id })
}

fn checksum(text: &str) -> String {
    Sha256::digest(text).iter().take(8).map(|byte| format!("{byte:02X}")).collect()
}
