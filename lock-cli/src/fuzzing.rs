//! Exposes the parser of configuration files to the fuzz targets. This module is not part of the public API.
use lock_config::LockConfig;
use lock_config::unstable::env;
use serde::Deserialize;

/// Parses `text` as the configuration file `name`. Returns the configuration and the warnings, or an error message.
pub fn parse_file(name: &str, text: &str) -> Result<(LockConfig, Vec<String>), String> {
    let file = env::parse_file(name, text)?;
    let config = LockConfig::deserialize(file.config).expect("it accepts every value");
    Ok((config, file.warnings))
}
