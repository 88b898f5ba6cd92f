//! Parses what nodes report about slots: `CLUSTER SLOTS`, `CLUSTER NODES` and redirects.
use std::collections::HashMap;
use std::net::IpAddr;
use std::ops::RangeInclusive;

use lock_core::{Address, Error, ErrorKind, Result};
use redis::Value;

use crate::error::redis_source;
use crate::hash_slot::SLOTS;

/// The positions of fields in a line of `CLUSTER NODES`.
const FLAGS_FIELD: usize = 2;
const FIRST_SLOT_FIELD: usize = 8;

/// Consecutive slots and their servers.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct SlotRange {
    pub(super) slots: RangeInclusive<u16>,
    pub(super) primary: Address,
    /// The replicas that have not failed, and have replicated something.
    pub(super) replicas: Vec<Address>,
    /// The ID of each of the [`addresses`](Self::addresses), in the same order.
    pub(super) node_ids: Vec<String>,
}

impl SlotRange {
    /// Returns the primary and its replicas.
    pub(super) fn addresses(&self) -> impl Iterator<Item = &Address> {
        [&self.primary].into_iter().chain(&self.replicas)
    }
}

/// Parses the response of the node `responder` to `CLUSTER SLOTS`. A range without a known address is omitted.
pub(super) fn slot_ranges(response: &[Vec<Value>], responder: &Address) -> Result<Vec<SlotRange>> {
    let invalid = || Error::new(ErrorKind::Unexpected, "unexpected response to CLUSTER SLOTS");
    let mut ranges = Vec::new();
    for entry in response {
        let [first, last, primary, replicas @ ..] = &entry[..] else { return Err(invalid()) };
        let first = number(first).ok_or_else(invalid)?;
        let last = number(last).filter(|last| *last < SLOTS).ok_or_else(invalid)?;
        let Some(primary) = ListedNode::parse(primary, responder) else { continue };

        let mut range = SlotRange {
            slots: first..=last,
            primary: primary.address,
            replicas: Vec::new(),
            node_ids: vec![primary.id],
        };
        for replica in replicas.iter().filter_map(|replica| ListedNode::parse(replica, responder)) {
            range.replicas.push(replica.address);
            range.node_ids.push(replica.id);
        }
        ranges.push(range);
    }
    Ok(ranges)
}

/// A node in the response to `CLUSTER SLOTS`.
struct ListedNode {
    address: Address,
    id: String,
}

impl ListedNode {
    /// Parses a host and a port, which may be followed by an ID and metadata.
    fn parse(node: &Value, responder: &Address) -> Option<Self> {
        let mut fields = node.as_sequence()?.iter();
        let host = text(fields.next()?);
        let port = number(fields.next()?)?;
        let id = fields.next().map(text).unwrap_or_default();
        if let Some(address) = address(&host, port, responder) {
            return Some(Self { address, id });
        }
        // A node that should announce a host name, but has none, still has an IP address in its metadata.
        let metadata: HashMap<String, String> = redis::from_redis_value_ref(fields.next()?).ok()?;
        Some(Self { address: address(metadata.get("ip")?, port, responder)?, id })
    }
}

/// Returns the address that a node has reported, or `None` if it is unusable.
///
/// An empty `host` stands for the host of `responder`, as is usual behind a load balancer. The host `?` means that no
/// host name was announced.
fn address(host: &str, port: u16, responder: &Address) -> Option<Address> {
    let host = if host.is_empty() { &responder.host } else { host };
    if host == "?" || port == 0 { None } else { Some(Address::from((host, port))) }
}

fn number(value: &Value) -> Option<u16> {
    redis::from_redis_value_ref(value).ok()
}

fn text(value: &Value) -> String {
    redis::from_redis_value_ref(value).unwrap_or_default()
}

/// A response that sends a request to another node, because the request's slot is on that node. No part of the request
/// has run.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Redirect {
    /// The slot belongs to the node at this address.
    Moved(Address),
    /// The slot is migrating to the node at this address. The redirect applies only to the current request.
    Ask(Address),
}

impl Redirect {
    pub(super) fn parse(error: &Error, responder: &Address) -> Option<Self> {
        let response = redis_source(error)?;
        let target = || {
            let (_slot, endpoint) = response.detail()?.split_once(' ')?;
            // An IPv6 address has no brackets here.
            let (host, port) = endpoint.rsplit_once(':')?;
            address(host.trim_matches(['[', ']']), port.parse().ok()?, responder)
        };
        match response.code()? {
            "MOVED" => target().map(Self::Moved),
            "ASK" => target().map(Self::Ask),
            _ => None,
        }
    }
}

/// Returns whether a request was rejected because its slot is migrating, and neither of the two nodes has all of the
/// request's keys.
pub(super) fn is_try_again(error: &Error) -> bool {
    redis_source(error).is_some_and(|response| response.code() == Some("TRYAGAIN"))
}

/// Returns the working nodes that `response` lists and `ranges` omits. These are primaries without slots, and new
/// replicas. `response` is a response to `CLUSTER NODES`.
pub(super) fn nodes_without_slots(response: &str, ranges: &[SlotRange]) -> Vec<Address> {
    let uses_host_names = ranges.iter().any(|range| range.primary.host.parse::<IpAddr>().is_err());
    let parse = |line: &str| {
        // `ID IP:PORT@BUS_PORT[,HOST_NAME[,...]] FLAGS ...`
        let [id, endpoint, flags, ..] = Vec::from_iter(line.split(' '))[..] else { return None };
        let is_listed = ranges.iter().flat_map(|range| &range.node_ids).any(|listed| listed == id);
        let is_working = !flags.split(',').any(|flag| matches!(flag, "fail" | "handshake" | "noaddr"));
        let (ip, port) = endpoint.split('@').next()?.rsplit_once(':')?;
        if is_listed || !is_working || ip.is_empty() {
            return None;
        }
        let host = match endpoint.split(',').nth(1) {
            Some(host_name) if uses_host_names && !host_name.is_empty() => host_name,
            _ => ip,
        };
        Some(Address::from((host, port.parse().ok()?)))
    };
    response.lines().filter_map(parse).collect()
}

/// What a node reports about its own slots. Each node has to be asked itself, because a migration is known only to the
/// two nodes that take part in it.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct OwnSlots {
    pub(super) served: Vec<RangeInclusive<u16>>,
    /// The slots that the node is importing or exporting.
    pub(super) migrating: Vec<u16>,
    /// Whether the node is partitioned from the majority of the primaries. If so, that majority might have replaced the
    /// node.
    pub(super) is_isolated: bool,
}

impl OwnSlots {
    /// Parses the response to `CLUSTER NODES`.
    pub(super) fn parse(response: &str) -> Option<Self> {
        let nodes: Vec<Vec<&str>> = response.lines().map(|line| line.split_whitespace().collect()).collect();
        let has_flag = |node: &[&str], wanted: &[&str]| {
            node.get(FLAGS_FIELD).is_some_and(|flags| flags.split(',').any(|flag| wanted.contains(&flag)))
        };
        // Only the line of a primary that serves slots has slot fields.
        let primaries = nodes.iter().filter(|node| node.len() > FIRST_SLOT_FIELD);
        let reachable = primaries.clone().filter(|node| !has_flag(node, &["fail", "fail?"])).count();
        let mut own = Self { is_isolated: reachable <= primaries.count() / 2, ..Self::default() };

        let myself = nodes.iter().find(|node| has_flag(node, &["myself"]))?;
        for field in myself.iter().skip(FIRST_SLOT_FIELD) {
            // A field is a slot (`7`), a range (`7-9`), an exported slot (`[7->-ID]`) or an imported slot (`[7-<-ID]`).
            let (first, last) = field.split_once('-').unwrap_or((field, field));
            match first.strip_prefix('[') {
                Some(slot) => own.migrating.push(slot.parse().ok()?),
                None => own.served.push(first.parse().ok()?..=last.parse().ok()?),
            }
        }
        Some(own)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::error::classify;

    fn responder() -> Address {
        ("seed", 1).into()
    }

    #[test]
    fn a_redirect_names_a_host_an_ipv6_address_or_only_a_port() {
        for (line, expected) in [
            ("MOVED 7 node.example.com:2", Some(Redirect::Moved(("node.example.com", 2).into()))),
            ("MOVED 7 fd00::1:2", Some(Redirect::Moved(("fd00::1", 2).into()))),
            ("ASK 7 :2", Some(Redirect::Ask(("seed", 2).into()))),
            ("TRYAGAIN Multiple keys request during rehashing of slot", None),
            ("MOVED 7 ?:2", None),
            ("MOVED", None),
            ("ERR MOVED 7 a:2", None),
        ] {
            let response = redis::parse_redis_value(format!("-{line}\r\n").as_bytes()).unwrap();
            let error = classify(response.extract_error().unwrap_err()).in_context("a");
            assert_eq!(Redirect::parse(&error, &responder()), expected, "{line}");
        }
    }

    #[test]
    fn a_slot_range_needs_valid_slots_and_a_known_address() {
        let parse = |last, host| {
            let node = Value::Array(vec![host, Value::Int(2)]);
            slot_ranges(&[vec![Value::Int(0), Value::Int(last), node]], &responder())
        };
        assert_eq!(parse(16383, Value::Nil).unwrap()[0].primary, ("seed", 2).into());
        assert_eq!(parse(1, Value::BulkString("?".into())).unwrap(), []);
        assert_eq!(parse(16384, Value::Nil).unwrap_err().kind(), ErrorKind::Unexpected);
    }

    #[test]
    fn a_node_without_slots_is_addressed_like_the_others() {
        let nodes = "a 10.0.0.1:1@2,one master - 0\nb fd00::2:3@4,two,shard-id=c master - 0\nc 10.0.0.3:5@6 slave a 0\n\
                     d 10.0.0.4:7@8 slave,fail a 0\n";
        for (host, expected) in [("10.0.0.1", "fd00::2"), ("one", "two")] {
            let listed =
                SlotRange { slots: 0..=1, primary: (host, 1).into(), replicas: vec![], node_ids: vec!["a".into()] };
            assert_eq!(nodes_without_slots(nodes, &[listed]), [(expected, 3).into(), ("10.0.0.3", 5).into()]);
        }
    }

    #[test]
    fn a_node_reports_its_own_slots_and_migrations() {
        let other = "b b:1@2 master - 0 0 2 connected 10-99\n";
        let own = "a a:1@2,myself myself,master - 0 0 1 connected 0-7 9 [7->-b] [10-<-b]\n";
        let expected = OwnSlots { served: vec![0..=7, 9..=9], migrating: vec![7, 10], is_isolated: false };
        assert_eq!(OwnSlots::parse(&format!("{other}{own}")), Some(expected));
        assert!(OwnSlots::parse(&format!("{}{own}", other.replace("master", "master,fail?"))).unwrap().is_isolated);
        assert_eq!(OwnSlots::parse(other), None);
    }
}
