use serde::{Deserialize, Serialize};

/// The timing of the servers and the clients.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, clap::ValueEnum)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Profile {
    /// Short timeouts and TTLs, for many faults per minute
    #[default]
    Fast,
    /// Each server's default timeouts, and the default TTL
    Defaults,
}
