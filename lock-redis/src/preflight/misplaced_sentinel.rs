//! Detects that the URL of a single server leads to a sentinel, and suggests the URL for the sentinel's service.
use std::collections::HashMap;
use std::sync::Arc;

use lock_core::internal::{URL_LIMIT, shell_word, truncate};
use lock_core::{Address, Error, ErrorKind, Finding, Password};

use crate::config::{Endpoint, RedisConfig, Role};
use crate::connection::dial::Dialer;
use crate::connection::{Connection, reconnect, role};

/// How many of a sentinel's services the remedy names.
const NAMED_SERVICES: usize = 20;

/// Returns a refusal if `server` leads to a sentinel.
pub(super) async fn check(server: &Dialer) -> Option<Finding> {
    let config = &server.config;
    if config.is_proxied || config.role() != Role::Any {
        return None;
    }
    // A sentinel rejects SELECT, so connect with database 0, which needs no SELECT.
    let mut dialer = Dialer::new(config.clone().with_database(0).with_replicas(0));
    dialer.timeouts = server.timeouts.clone();
    let connection = reconnect::open(Arc::new(dialer), None).await.ok()?;
    if role::mode(&connection).await? != "sentinel" {
        return None;
    }
    let services = role::monitored_services(&connection).await;
    let suggested_url = match services.as_slice() {
        [service] => url(config, &peers(&connection, service).await, service),
        _ => url(config, &[], "SERVICE"),
    };
    // Truncate before quoting, so that no quote is left open.
    let word = |text: &str| shell_word(&truncate(text, URL_LIMIT));
    let mut remedy = format!("use {} and keep the other options", word(&suggested_url));
    if services.len() > 1 {
        let names = Vec::from_iter(services.iter().take(NAMED_SERVICES).map(|service| word(service)));
        remedy += &format!("; SERVICE is one of {}", names.join(", "));
    }
    let error = Error::new(ErrorKind::Unsupported, "the server is a sentinel, which stores no locks");
    Some(Finding::refused("role", error, remedy))
}

/// Returns the other sentinels that monitor `service`.
async fn peers(connection: &Arc<Connection>, service: &str) -> Vec<Address> {
    let listed = connection.query(redis::cmd("SENTINEL").arg("SENTINELS").arg(service)).await;
    let listed: Vec<HashMap<String, String>> = listed.unwrap_or_default();
    listed.iter().filter_map(peer_address).collect()
}

fn peer_address(peer: &HashMap<String, String>) -> Option<Address> {
    let host = peer.get("ip")?;
    let port = peer.get("port")?.parse().ok()?;
    Some(Address::from((host, port)))
}

fn url(config: &RedisConfig, peers: &[Address], service: &str) -> String {
    let scheme = if config.tls().is_some() { "rediss+sentinel" } else { "redis+sentinel" };
    // The sentinel has accepted the configured credentials, although it might not require them. So the suggested URL
    // has credentials both for the primary and for the sentinels.
    let has_user = config.user.is_some();
    let (userinfo, options) = match &config.password {
        Some(Password::Given(_)) if has_user => {
            ("USER:PASSWORD@", "?sentinel_username=USER&sentinel_password=PASSWORD")
        }
        Some(Password::Given(_)) => (":PASSWORD@", "?sentinel_password=PASSWORD"),
        Some(Password::InFile(_)) if has_user => ("USER@", "?sentinel_username=USER&sentinel_password_file=FILE"),
        Some(Password::InFile(_)) => ("", "?sentinel_password_file=FILE"),
        _ if has_user => ("USER@", "?sentinel_username=USER"),
        _ => ("", ""),
    };
    let mut hosts = match &config.endpoint {
        Endpoint::Tcp { server, .. } => server.to_string(),
        _ => "HOST".to_owned(),
    };
    for peer in peers {
        hosts += &format!(",{peer}");
    }
    let database = if config.database == 0 { String::new() } else { format!("/{}", config.database) };
    format!("{scheme}://{userinfo}{hosts}/{service}{database}{options}")
}
