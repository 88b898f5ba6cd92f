//! Exposes the parser of configuration files to the fuzz targets. This module is not part of the public API.
use lock_config::LockConfig;
use serde::Deserialize;

use crate::config_file;

/// Parses `text` as the configuration file `name`. Returns the configuration and the warnings, or an error message.
pub fn parse_file(name: &str, text: &str) -> Result<(LockConfig, Vec<String>), String> {
    let file = config_file::parse_file(name, text)?;
    let config = LockConfig::deserialize(file.config).expect("it accepts every value");
    Ok((config, file.warnings))
}
