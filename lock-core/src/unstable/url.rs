//! Changes to a parsed URL.
use std::net::SocketAddr;

use crate::LockUrl;

/// The options that are read by the client, and not by the backend.
const CLIENT_OPTIONS: [&str; 2] = ["op_timeout", "connect_timeout"];

/// Returns the URL without the client's timeout options, to be passed to the backend. An error about an unknown option
/// still lists the timeouts among the valid options.
pub fn without_client_options(url: &LockUrl) -> LockUrl {
    let mut url = url.clone();
    for name in CLIENT_OPTIONS {
        url.remove_client_option(name);
    }
    url
}

/// Sets whether a user name without a password is displayed instead of masked. Even if `is_shown` is set, only a name
/// that is spelled like a database role is displayed.
pub fn show_role(url: &mut LockUrl, is_shown: bool) {
    url.show_role(is_shown);
}

/// Replaces the hosts, for a conformance run that puts relays in front of them.
pub fn set_hosts(url: &mut LockUrl, addresses: &[SocketAddr]) {
    url.set_hosts(addresses);
}
