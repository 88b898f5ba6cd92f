//! The options that select the service.
use std::io::{self, IsTerminal};

use lock_config::unstable::env::{Flags, Selection, Selector, URL};

use crate::exit::{Failure, log_message, warn};

/// The default service.
const DEFAULT: &str = "file:";

/// Where the lock service is.
#[derive(clap::Args, Debug)]
pub(crate) struct ServiceArgs {
    /// Service URL [default: $LOCK_URL, or file:]
    ///
    /// The service is selected by the first of these that is set: --url, --config, LOCK_URL, LOCK_CONFIG. The default,
    /// file:, uses the current user's file locks on this host. A URL that overrides a configuration keeps its
    /// `namespace` and `takeover_delay`, and must satisfy its `require`. Command lines are visible to other users of
    /// the host, so put a URL that contains a password in LOCK_URL or in a configuration file.
    #[arg(long, value_name = "URL")]
    url: Option<String>,

    /// Configuration file (TOML, JSON or YAML)
    ///
    /// The field url is required. The optional fields are namespace, ttl, wait, op_timeout, connect_timeout, label,
    /// password_file, token_offset, require, migrate_to and takeover_delay. The fields may also be nested under
    /// `locks`, as in an application's own configuration file. LOCK_CONFIG contains either the path of such a file or
    /// inline JSON.
    #[arg(long, value_name = "FILE")]
    config: Option<String>,
}

impl ServiceArgs {
    /// Returns the configuration that the options or the environment name, or else that of local file locks.
    pub(super) fn select(&self) -> Result<Selection, Failure> {
        let flags = Flags { url: self.url.as_deref(), config: self.config.as_deref() };
        if let Some(selection) = (Selector { flags: Some(flags), warn }).select()? {
            return Ok(selection);
        }
        // Print this notice only on a terminal. It would be noise in a log or in mail from cron.
        if io::stderr().is_terminal() {
            log_message(format_args!("using this user's local file locks; set --url or {URL} to use another service"));
        }
        Ok(Selection::of(DEFAULT.into()))
    }
}
