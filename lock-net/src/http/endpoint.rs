use std::fmt;
use std::str::FromStr;

use hyper::Uri;
use lock_core::{Address, Error, ErrorKind, Result};

/// The maximum length of a base URL. It leaves room for a request's path and query within the length limit of a URI.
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
        let message = "invalid address of the server: expected https://HOST[:PORT][/PATH]";
        parse(text).ok_or_else(|| Error::new(ErrorKind::InvalidConfig, message))
    }
}

fn parse(text: &str) -> Option<Endpoint> {
    if text.len() > MAX_BYTES || text.contains(['@', '?', '#']) {
        return None;
    }
    let uri = text.parse::<Uri>().ok()?;
    let has_tls = match uri.scheme_str()? {
        "https" => true,
        "http" => false,
        _ => return None,
    };

    let authority = uri.authority()?.to_string();
    let host = uri.host()?;
    let default_port = if has_tls { 443 } else { 80 };
    let port = match uri.port_u16() {
        Some(port) => port,
        None if authority == host => default_port,
        // The text after the host is not a valid port.
        None => return None,
    };
    let address = Address::from((host.trim_matches(['[', ']']), port));
    Some(Endpoint { has_tls, address, authority, path: uri.path().trim_end_matches('/').to_owned() })
}

impl fmt::Display for Endpoint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}://{}{}", if self.has_tls { "https" } else { "http" }, self.authority, self.path)
    }
}
