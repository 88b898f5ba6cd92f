use std::fmt;
use std::str::FromStr;

use hyper::Uri;
use lock_core::{Address, Error, ErrorKind, Result};

/// Leaves room for the rest of a URI.
const MAX_BYTES: usize = 8192;

/// The base URL of a server. It has no credentials and no query.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Endpoint {
    /// Whether the scheme is `https`.
    pub has_tls: bool,
    /// The host and port to connect to.
    pub address: Address,
    /// The value of the `Host` header.
    pub authority: String,
    /// The prefix of each path, without a trailing slash.
    pub path: String,
}

impl FromStr for Endpoint {
    type Err = Error;

    fn from_str(text: &str) -> Result<Self> {
        let parse = || {
            let uri =
                text.parse::<Uri>().ok().filter(|_| text.len() <= MAX_BYTES && !text.contains(['@', '?', '#']))?;
            let has_tls = uri.scheme_str().filter(|scheme| ["http", "https"].contains(scheme))? == "https";
            let authority = uri.authority()?.to_string();
            let default_port = (authority == uri.host()?).then_some(if has_tls { 443 } else { 80 });
            let address = Address::from((uri.host()?.trim_matches(['[', ']']), uri.port_u16().or(default_port)?));
            Some(Self { has_tls, address, authority, path: uri.path().trim_end_matches('/').to_owned() })
        };
        let message = "invalid address of the server: expected https://HOST[:PORT][/PATH]";
        parse().ok_or_else(|| Error::new(ErrorKind::InvalidConfig, message))
    }
}

impl fmt::Display for Endpoint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}://{}{}", if self.has_tls { "https" } else { "http" }, self.authority, self.path)
    }
}
