//! Changes to a parsed URL.
use std::net::SocketAddr;

use crate::LockUrl;

/// The options that the client reads instead of the backend.
const CLIENT_OPTIONS: [&str; 2] = ["op_timeout", "connect_timeout"];

/// Returns the URL for the backend, which lacks the client's timeouts. An error still lists them as valid options.
pub fn without_client_options(url: &LockUrl) -> LockUrl {
    let mut url = url.clone();
    for name in CLIENT_OPTIONS {
        url.remove_client_option(name);
    }
    url
}

/// Sets whether the URL shows a user without a password, if the user is spelled like a database role.
pub fn show_role(url: &mut LockUrl, is_shown: bool) {
    url.show_role(is_shown);
}

/// Replaces the hosts, for a conformance run that puts relays in front of them.
pub fn set_hosts(url: &mut LockUrl, addresses: &[SocketAddr]) {
    url.set_hosts(addresses);
}
