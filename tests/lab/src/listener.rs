//! Checks in `/proc` which process listens on a port.
use std::fs::{self, File};
use std::io::{BufRead, BufReader};
use std::net::Ipv4Addr;

/// How `/proc/net/tcp` shows the state of a listening socket.
const TCP_LISTEN: &str = "0A";

/// Returns whether `process` listens on a port of 127.0.0.1. Returns `false` if the process has exited.
pub(crate) fn is_listening(process: u32, port: u16) -> bool {
    find_listener(port).is_some_and(|inode| has_socket_open(process, inode))
}

/// Returns the inode of the listening socket that occupies a port of 127.0.0.1.
fn find_listener(port: u16) -> Option<u64> {
    // The kernel generates the lines on demand, and lists listening sockets first. Reading lazily and stopping at the
    // first match therefore avoids thousands of lines.
    let tables = ["/proc/net/tcp", "/proc/net/tcp6"].into_iter().filter_map(|table| File::open(table).ok());
    tables
        .flat_map(|table| BufReader::new(table).lines().map_while(Result::ok))
        .find_map(|line| listener_inode(&line, port))
}

/// Parses a line of `/proc/net/tcp` (see proc(5)). Returns the socket's inode if the socket listens on `port`, either
/// on 127.0.0.1 or on all addresses.
fn listener_inode(line: &str, port: u16) -> Option<u64> {
    let fields: Vec<_> = line.split_ascii_whitespace().collect();
    let [_slot, local, _remote, state, _queues, _timer, _retransmits, _uid, _timeout, inode, ..] = fields[..] else {
        return None;
    };
    let (address, local_port) = local.split_once(':')?;
    if state != TCP_LISTEN || u16::from_str_radix(local_port, 16) != Ok(port) {
        return None;
    }

    // The kernel shows an address as hexadecimal words in native byte order.
    let loopback = format!("{:08X}", u32::from_ne_bytes(Ipv4Addr::LOCALHOST.octets()));
    let is_wildcard = address.bytes().all(|digit| digit == b'0');
    if is_wildcard || address.ends_with(&loopback) { inode.parse().ok() } else { None }
}

fn has_socket_open(process: u32, inode: u64) -> bool {
    let Ok(descriptors) = fs::read_dir(format!("/proc/{process}/fd")) else { return false };
    let socket = format!("socket:[{inode}]");
    let mut targets = descriptors.flatten().filter_map(|descriptor| fs::read_link(descriptor.path()).ok());
    targets.any(|target| target.as_os_str() == socket.as_str())
}

#[cfg(test)]
mod tests {
    use std::net::TcpListener;

    use super::*;
    use crate::Port;

    #[test]
    fn a_listener_is_known() {
        let reserved = Port::reserve().unwrap();
        let this_process = std::process::id();
        let port = reserved.number();
        for address in ["127.0.0.1", "0.0.0.0"] {
            assert!(!is_listening(this_process, port));
            let listener = TcpListener::bind((address, port)).unwrap();
            assert!(is_listening(this_process, port), "{address}");
            assert!(!is_listening(std::os::unix::process::parent_id(), port), "{address}");
            drop(listener);
        }
        let _elsewhere = TcpListener::bind(("127.0.0.2", port)).unwrap();
        assert!(!is_listening(this_process, port));
    }

    #[test]
    fn a_listener_on_all_addresses_of_the_sixth_version_is_one() {
        let line =
            "2: 00000000000000000000000000000000:0885 00000000000000000000000000000000:0000 0A 0:0 0:0 0 0 0 4242 1";
        assert_eq!(listener_inode(line, 0x885), Some(4242));
        assert_eq!(listener_inode(line, 0x886), None);
        assert_eq!(listener_inode(&line.replace(" 0A ", " 01 "), 0x885), None);
        assert_eq!(listener_inode(&line.replacen("0000:0885", "0001:0885", 1), 0x885), None);
    }
}
