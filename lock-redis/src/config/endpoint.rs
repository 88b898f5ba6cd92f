//! Where a server listens, and what kind of server is expected there.
use std::fmt;
use std::path::PathBuf;

use lock_core::internal::{URL_LIMIT, excerpt, truncate};
use lock_core::{Address, Tls};

use super::sentinel::SentinelConfig;

/// Where the server listens.
#[derive(Clone, Debug)]
pub(crate) enum Endpoint {
    Tcp {
        server: Address,
        tls: Option<Tls>,
        role: Role,
    },
    /// A Unix socket cannot use TLS. `tls` is stored anyway, so that the setting causes an error instead of being
    /// ignored.
    Unix {
        path: PathBuf,
        tls: Option<Tls>,
    },
    Sentinel(Box<SentinelConfig>),
    Cluster {
        seeds: Vec<Address>,
        tls: Option<Tls>,
    },
}

/// What a server is expected to be.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Role {
    /// A server that the configuration addresses directly, so no particular role is expected.
    Any,
    /// The primary that the sentinels have named.
    Primary,
    /// A replica of that primary. Only the preflight connects to it.
    Replica,
    Sentinel,
    /// A node of a cluster.
    Node,
    /// A node of a cluster that is importing a slot. It serves a command for that slot only if `ASKING` immediately
    /// precedes the command.
    Importer,
}

impl Role {
    pub(crate) fn is_in_cluster(self) -> bool {
        matches!(self, Self::Node | Self::Importer)
    }
}

impl fmt::Display for Endpoint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Sentinel(sentinels) => write!(f, "redis service \"{}\"", excerpt(&sentinels.service)),
            Self::Cluster { seeds, .. } => {
                let seeds = Vec::from_iter(seeds.iter().map(ToString::to_string)).join(",");
                write!(f, "redis cluster at {}", truncate(&seeds, URL_LIMIT))
            }
            Self::Tcp { server, role: Role::Sentinel, .. } => write!(f, "sentinel at {server}"),
            Self::Tcp { server, .. } => write!(f, "redis at {server}"),
            Self::Unix { path, .. } => write!(f, "redis at {}", truncate(&path.to_string_lossy(), URL_LIMIT)),
        }
    }
}
