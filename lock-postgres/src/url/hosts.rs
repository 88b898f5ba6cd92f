//! Reads the servers from the URL's host list, and from the options `host` and `port`.
use std::net::Ipv6Addr;
use std::path::Path;

use lock_core::{Address, Result, Settings};

use crate::config::{Endpoint, PostgresConfig};

struct Host<'a> {
    name: &'a str,
    /// The port in the URL's host list. The option `port` overrides it.
    port: Option<u16>,
}

pub(super) fn read(settings: &mut Settings<'_>) -> Result<Vec<Endpoint>> {
    let hosts = read_hosts(settings);
    let ports = read_ports(settings, hosts.len())?;
    if hosts.is_empty() {
        return Err(settings.invalid("missing host; expected //host/database, or ?host=/directory for a Unix socket"));
    }
    let mut endpoints = Vec::new();
    for (index, host) in hosts.iter().enumerate() {
        let port = match nth_or_first(&ports, index) {
            Some(port) => *port,
            None => host.port.unwrap_or(PostgresConfig::DEFAULT_PORT),
        };
        endpoints.push(endpoint(settings, host.name, port)?);
    }
    Ok(endpoints)
}

fn read_hosts<'a>(settings: &mut Settings<'a>) -> Vec<Host<'a>> {
    let listed = Vec::from_iter(settings.hosts().iter().map(|host| Host { name: host.name(), port: host.port() }));
    let Some(option) = settings.text("host") else { return listed };
    // As in libpq, the option `host` overrides the names in the URL's host list. Some drivers require that list to be
    // non-empty, so it may contain only a placeholder.
    let mut hosts = Vec::new();
    for (index, name) in option.split(',').enumerate() {
        let port = nth_or_first(&listed, index).and_then(|host| host.port);
        hosts.push(Host { name, port });
    }
    hosts
}

/// Reads the option `port`, which has one port for all hosts, or one for each.
fn read_ports(settings: &mut Settings<'_>, host_count: usize) -> Result<Vec<u16>> {
    let Some(option) = settings.text("port") else { return Ok(Vec::new()) };
    let invalid = || settings.invalid("invalid port=: expected 1 to 65535, once or for each host");
    let mut ports = Vec::new();
    for port in option.split(',') {
        match port.parse() {
            Ok(0) | Err(_) => return Err(invalid()),
            Ok(port) => ports.push(port),
        }
    }
    if ports.len() != 1 && ports.len() != host_count {
        return Err(invalid());
    }
    Ok(ports)
}

fn endpoint(settings: &Settings<'_>, host: &str, port: u16) -> Result<Endpoint> {
    let is_name = !host.is_empty() && host.chars().all(|c| c.is_ascii_alphanumeric() || "-._".contains(c));
    if host.starts_with('/') {
        Ok(Endpoint::Unix(Path::new(host).join(format!(".s.PGSQL.{port}"))))
    } else if is_name || host.parse::<Ipv6Addr>().is_ok() {
        Ok(Endpoint::Tcp(Address::from((host, port))))
    } else {
        Err(settings.invalid("invalid host=: expected host names, IP addresses or absolute paths, without ports"))
    }
}

fn nth_or_first<T>(items: &[T], index: usize) -> Option<&T> {
    items.get(index).or(items.first())
}
