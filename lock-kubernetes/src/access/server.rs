//! What every source of a configuration yields.
use std::str::FromStr;
use std::time::Duration;

use hyper::Uri;
use lock_core::{Address, Error, ErrorKind, Result, Secret, Tls};
use lock_net::Certificates;

/// The kubelet replaces a pod's token at least two minutes before it expires.
pub(super) const FILE_REFRESH: Duration = Duration::from_secs(60);

/// An API server, and the current credentials for it.
pub(crate) struct Access {
    pub(crate) server: Server,
    pub(crate) tls: Tls,
    pub(crate) certificates: Certificates,
    pub(crate) token: Option<Secret>,
    pub(crate) refresh_after: Duration,
}

/// The base URL of an API server.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Server {
    pub(crate) has_tls: bool,
    pub(crate) address: Address,
    /// The value of the `Host` header.
    pub(crate) authority: String,
    /// A proxy for several clusters selects one by this prefix.
    pub(crate) path: String,
}

impl FromStr for Server {
    type Err = Error;

    fn from_str(text: &str) -> Result<Self> {
        let parse = || {
            let uri = text.parse::<Uri>().ok().filter(|_| !text.contains(['@', '?', '#']))?;
            let has_tls = uri.scheme_str().filter(|scheme| ["http", "https"].contains(scheme))? == "https";
            let authority = uri.authority()?.to_string();
            let default_port = (authority == uri.host()?).then_some(if has_tls { 443 } else { 80 });
            let address = Address::from((uri.host()?.trim_matches(['[', ']']), uri.port_u16().or(default_port)?));
            Some(Self { has_tls, address, authority, path: uri.path().trim_end_matches('/').to_owned() })
        };
        parse().ok_or_else(|| invalid("invalid address of the API server: expected https://HOST[:PORT][/PATH]"))
    }
}

pub(super) fn invalid(message: impl Into<String>) -> Error {
    Error::new(ErrorKind::InvalidConfig, message)
}
