use std::fmt;

use crate::Host;

/// A server's host and port. `Display` puts an IPv6 address in brackets.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Address {
    /// The host name or IP address.
    pub host: String,
    /// The port.
    pub port: u16,
}

impl<H: Into<String>> From<(H, u16)> for Address {
    fn from((host, port): (H, u16)) -> Self {
        Self { host: host.into(), port }
    }
}

impl fmt::Display for Address {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        Host { name: self.host.clone(), port: Some(self.port) }.fmt(f)
    }
}
