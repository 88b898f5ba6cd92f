use lock_core::{Claim, FencingToken, LockName, Mode, OwnerId, Place, Result};
use percent_encoding::{AsciiSet, CONTROLS, percent_decode_str, utf8_percent_encode};

/// The characters that are not allowed in the name of a node, or mean something else there. Everything beyond ASCII is
/// escaped too, since ZooKeeper refuses some of it.
const ESCAPED: &AsciiSet = &CONTROLS.add(b'%').add(b'/');

/// What precedes the sequence number in the name of a claim's znode, and the mode that it stands for.
const MARKS: [(&str, Mode); 5] = [
    (MARK, Mode::Exclusive),
    // kazoo's `Lock` or `WriteLock`, and its `ReadLock`.
    ("__lock__", Mode::Exclusive),
    ("__rlock__", Mode::Shared),
    // Curator's `InterProcessReadWriteLock`.
    (CURATOR_WRITER, Mode::Exclusive),
    ("__READ__", Mode::Shared),
];

/// Our mark, which is that of Curator's `InterProcessMutex`.
const MARK: &str = "-lock-";

const CURATOR_WRITER: &str = "__WRIT__";

/// What comes between a reader's owner and its mark. Clients that do not know it treat the reader as a writer.
const READ: &str = "-read";

/// Returns the path with which to list the root. The configuration stores `/` as an empty string.
pub(crate) fn root_path(root: &str) -> &str {
    if root.is_empty() { "/" } else { root }
}

/// The node of a lock. Whoever wants the lock makes one below it.
pub(crate) fn lock_path(root: &str, name: &LockName) -> String {
    let escaped = utf8_percent_encode(name.as_str(), ESCAPED).to_string();
    // In a path, these two mean other nodes.
    let escaped = if matches!(&*escaped, "." | "..") { escaped.replace('.', "%2E") } else { escaped };
    format!("{root}/{escaped}")
}

/// The lock that belongs to a node of this name, if there can be one.
pub(crate) fn lock_name(node: &str) -> Option<LockName> {
    let name = LockName::new(percent_decode_str(node).decode_utf8().ok()?).ok()?;
    // A node that is escaped differently belongs to no lock.
    (lock_path("", &name)[1..] == *node).then_some(name)
}

/// The beginning of the names of an owner's nodes. The server adds the number.
pub(crate) fn claim_prefix(owner: OwnerId, mode: Mode) -> String {
    let id = owner.to_string();
    let read = if mode == Mode::Shared { READ } else { "" };
    format!("_c_{}-{}-{}-{}-{}{read}{MARK}", &id[..8], &id[8..12], &id[12..16], &id[16..20], &id[20..])
}

/// Returns the path of a claim's znode, without the sequence number.
pub(crate) fn claim_path(root: &str, claim: &Claim) -> String {
    format!("{}/{}", lock_path(root, &claim.name), claim_prefix(claim.owner, claim.mode))
}

/// The owner's id, as in our nodes and Curator's, or else whatever comes before the number.
pub(crate) fn owner(node: &str) -> String {
    if let Some(reader) = reader(node) {
        return reader.to_string();
    }
    let owner = split(node).map_or(node, |(owner, _, _)| owner);
    let plain = owner.strip_prefix("_c_").unwrap_or(owner).replace('-', "");
    if plain.parse::<OwnerId>().is_ok() { plain } else { owner.to_owned() }
}

/// Splits a znode's name at its mark.
fn split(node: &str) -> Option<(&str, Mode, &str)> {
    MARKS.iter().find_map(|(mark, mode)| node.rsplit_once(mark).map(|(owner, number)| (owner, *mode, number)))
}

/// Returns the owner of one of our readers' znodes, or `None` for any other.
fn reader(node: &str) -> Option<OwnerId> {
    node.strip_prefix("_c_")?.rsplit_once(MARK)?.0.strip_suffix(READ)?.replace('-', "").parse().ok()
}

pub(crate) fn mode(node: &str) -> Mode {
    if reader(node).is_some() { Mode::Shared } else { split(node).map_or(Mode::Exclusive, |(_, mode, _)| mode) }
}

/// Returns whether a claim may leave another one in its position. Curator's writer does when it downgrades to a reader.
pub(crate) fn may_downgrade(node: &str) -> bool {
    node.contains(CURATOR_WRITER)
}

/// Returns those of `nodes` that are claims and conflict with a claim in `own` mode.
pub(crate) fn conflicting(nodes: &[String], own: Mode) -> impl DoubleEndedIterator<Item = &String> {
    nodes.iter().filter(move |node| sequence(node).is_some() && own.conflicts_with(mode(node)))
}

/// Returns the sequence number of a claim's znode, or `None` for other data.
fn sequence(node: &str) -> Option<i32> {
    let (_, _, number) = split(node)?;
    number.parse().ok().filter(|_| number.len() >= 10)
}

/// Returns the claims that their sequence numbers put in order, and the later ones, whose numbers have overflowed.
///
/// The server's counter stops at `i32::MAX` and repeats it. Creates that overlap there get negative numbers, which
/// repeat too.
pub(crate) fn by_sequence(children: Vec<String>) -> (Vec<String>, Vec<String>) {
    let mut ordered = Vec::new();
    let mut overflowed = Vec::new();
    for node in children {
        match sequence(&node) {
            Some(number) if (0..i32::MAX).contains(&number) => ordered.push((number, node)),
            Some(_) => overflowed.push(node),
            None => {}
        }
    }
    ordered.sort_unstable();
    (ordered.into_iter().map(|(_, node)| node).collect(), overflowed)
}

/// Identifies the znode of a claim. The core keeps it between calls, as the claim's [`Place`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct ClaimZnode {
    /// The session that owns the znode. The server deletes the znode when that session ends.
    pub(crate) session_id: i64,
    /// The transaction that created it. If the lock's znode was recreated, another claim's may have the same name.
    pub(crate) czxid: i64,
    pub(crate) name: String,
}

impl ClaimZnode {
    pub(crate) fn from_place(place: &Place) -> Option<Self> {
        let mut parts = std::str::from_utf8(place.as_bytes()).ok()?.splitn(3, ' ');
        let session_id = parts.next()?.parse().ok()?;
        let czxid = parts.next()?.parse().ok()?;
        Some(Self { session_id, czxid, name: parts.next()?.to_owned() })
    }

    pub(crate) fn place(&self) -> Place {
        Place::new(format!("{} {} {}", self.session_id, self.czxid, self.name))
    }

    /// Returns the fencing token that the claim has when it holds the lock.
    pub(crate) fn token(&self) -> Result<FencingToken> {
        FencingToken::new(self.czxid.unsigned_abs())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_name_is_one_node_of_its_own() {
        for (name, node) in [
            ("orders", "orders"),
            ("orders/4711", "orders%2F4711"),
            ("orders%2F4711", "orders%252F4711"),
            (".", "%2E"),
            ("..", "%2E%2E"),
            ("...", "..."),
            ("für 🔒", "f%C3%BCr %F0%9F%94%92"),
        ] {
            let name = LockName::new(name).unwrap();
            assert_eq!(lock_path("/lock", &name), format!("/lock/{node}"));
            assert_eq!(lock_name(node), Some(name));
        }
        for node in ["a%2fb", "%61", "a%", "%FF"] {
            assert_eq!(lock_name(node), None, "{node}");
        }
    }

    #[test]
    fn curators_nodes_and_kazoos_stand_in_the_queue_and_nothing_else_does() {
        let own = OwnerId::random();
        let (ours, id) = (claim_prefix(own, Mode::Exclusive) + "0000000002", own.to_string());
        assert_eq!(ours.len(), "_c_b9bdd4a9-1cd3-4f2a-a52f-5b0ac0ea7a8b-lock-0000000002".len());
        let kazoos = format!("{id}__lock__0000000001");
        let children = [&ours, "config", "_c_x-lock-", "_c_x-lock-7", &kazoos, "x-lock-000000000x"].map(str::to_owned);
        assert_eq!(by_sequence(children.into()).0, [&*kazoos, &ours]);
        assert_eq!([&kazoos, &ours].map(|node| owner(node)), [&*id, &id]);
        assert_eq!(owner("me-lock-0000000001"), "me");
    }

    #[test]
    fn a_name_that_only_resembles_our_readers_is_a_writer() {
        let own = OwnerId::random();
        for number in ["0000000007", "-2147483648"] {
            let node = claim_prefix(own, Mode::Shared) + number;
            assert_eq!((mode(&node), owner(&node)), (Mode::Shared, own.to_string()));
        }
        let writers = [claim_prefix(own, Mode::Exclusive), "cache-read-lock-".into(), "_c_cache-read-lock-".into()];
        assert_eq!(conflicting(&writers.map(|node| node + "0000000007"), Mode::Shared).count(), 3);
    }

    #[test]
    fn the_largest_and_negative_sequence_numbers_imply_no_order() {
        let nodes = |numbers: &[i32]| Vec::from_iter(numbers.iter().map(|number| format!("x-lock-{number:010}")));
        let (ordered, overflowed) = by_sequence(nodes(&[i32::MIN, i32::MAX - 1, i32::MAX, 0]));
        assert_eq!(ordered, nodes(&[0, i32::MAX - 1]));
        assert_eq!(overflowed, nodes(&[i32::MIN, i32::MAX]));
    }
}
