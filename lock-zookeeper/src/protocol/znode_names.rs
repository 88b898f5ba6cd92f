//! The names of the znodes of locks and claims, including Curator's and kazoo's, and their order in a queue.
use lock_core::{Claim, FencingToken, LockName, Mode, OwnerId, Place, Result};
use percent_encoding::{AsciiSet, CONTROLS, percent_decode_str, utf8_percent_encode};

/// The characters that are invalid or have a special meaning in a znode's name. All non-ASCII characters are escaped
/// too, since ZooKeeper rejects some of them.
const ESCAPED: &AsciiSet = &CONTROLS.add(b'%').add(b'/');

/// The known markers, each with the mode that it stands for. A marker is the text before the sequence number in the
/// name of a claim's znode.
const MARKERS: [(&str, Mode); 5] = [
    (MARKER, Mode::Exclusive),
    // kazoo's `Lock` or `WriteLock`, and its `ReadLock`.
    ("__lock__", Mode::Exclusive),
    ("__rlock__", Mode::Shared),
    // Curator's `InterProcessReadWriteLock`.
    (CURATOR_WRITER, Mode::Exclusive),
    ("__READ__", Mode::Shared),
];

/// Our marker, which is that of Curator's `InterProcessMutex`.
const MARKER: &str = "-lock-";

const CURATOR_WRITER: &str = "__WRIT__";

/// The text between the owner and the marker in the name of a reader's znode. Clients that do not recognize this text
/// treat the reader as a writer.
const READ: &str = "-read";

/// The server pads a sequence number with zeros to this length.
const SEQUENCE_DIGITS: usize = 10;

/// Returns the path with which to list the root. The configuration stores `/` as an empty string.
pub(crate) fn root_path(root: &str) -> &str {
    if root.is_empty() { "/" } else { root }
}

/// Returns the path of a lock's znode. Each claim creates a child of it.
pub(crate) fn lock_path(root: &str, name: &LockName) -> String {
    format!("{root}/{}", escape(name))
}

/// Returns the name of a lock's znode.
pub(crate) fn escape(name: &LockName) -> String {
    let escaped = utf8_percent_encode(name.as_str(), ESCAPED).to_string();
    // ZooKeeper rejects the names `.` and `..` as relative paths, so their dots are escaped.
    if matches!(&*escaped, "." | "..") { escaped.replace('.', "%2E") } else { escaped }
}

/// Returns the lock whose znode has this name, if any.
pub(crate) fn lock_name(znode: &str) -> Option<LockName> {
    let name = LockName::new(percent_decode_str(znode).decode_utf8().ok()?).ok()?;
    // A znode that is escaped differently belongs to no lock.
    if escape(&name) == znode { Some(name) } else { None }
}

/// Returns the start of the name of a claim's znode. The server appends the sequence number.
pub(crate) fn claim_prefix(owner: OwnerId, mode: Mode) -> String {
    let id = owner.to_string();
    let read = if mode == Mode::Shared { READ } else { "" };
    // As in Curator, the ID is formatted as a UUID.
    format!("_c_{}-{}-{}-{}-{}{read}{MARKER}", &id[..8], &id[8..12], &id[12..16], &id[16..20], &id[20..])
}

/// Returns the path of a claim's znode, without the sequence number.
pub(crate) fn claim_path(root: &str, claim: &Claim) -> String {
    format!("{}/{}", lock_path(root, &claim.name), claim_prefix(claim.owner, claim.mode))
}

/// Returns the owner in the name of a claim's znode. For our znodes and Curator's, that is the owner ID. For any other
/// znode, it is the text before the marker.
pub(crate) fn owner(znode: &str) -> String {
    if let Some(reader) = reader(znode) {
        return reader.to_string();
    }
    let owner = split(znode).map_or(znode, |parts| parts.owner);
    let plain = owner.strip_prefix("_c_").unwrap_or(owner).replace('-', "");
    if plain.parse::<OwnerId>().is_ok() { plain } else { owner.to_owned() }
}

/// The name of a znode, split at its marker.
struct Parts<'a> {
    owner: &'a str,
    /// The mode that the marker stands for.
    mode: Mode,
    number: &'a str,
}

fn split(znode: &str) -> Option<Parts<'_>> {
    for (marker, mode) in MARKERS {
        if let Some((owner, number)) = znode.rsplit_once(marker) {
            return Some(Parts { owner, mode, number });
        }
    }
    None
}

/// Returns the owner of one of our readers' znodes, or `None` for any other.
fn reader(znode: &str) -> Option<OwnerId> {
    let (before_marker, _) = znode.strip_prefix("_c_")?.rsplit_once(MARKER)?;
    let uuid = before_marker.strip_suffix(READ)?;
    uuid.replace('-', "").parse().ok()
}

pub(crate) fn mode(znode: &str) -> Mode {
    if reader(znode).is_some() {
        return Mode::Shared;
    }
    split(znode).map_or(Mode::Exclusive, |parts| parts.mode)
}

/// Returns whether the deletion of this znode might leave another claim in the same position of the queue. That happens
/// when Curator's writer downgrades to a reader.
///
/// Before Curator 5.5, such a writer loses its position instead.
pub(crate) fn may_downgrade(znode: &str) -> bool {
    znode.contains(CURATOR_WRITER)
}

/// Returns those of `znodes` that are claims and conflict with a claim in `own_mode`.
pub(crate) fn conflicting(znodes: &[String], own_mode: Mode) -> impl DoubleEndedIterator<Item = &String> {
    znodes.iter().filter(move |znode| sequence(znode).is_some() && own_mode.conflicts_with(mode(znode)))
}

/// Returns the sequence number of a claim's znode, or `None` for other data.
fn sequence(znode: &str) -> Option<i32> {
    let number = split(znode)?.number;
    if number.len() < SEQUENCE_DIGITS {
        return None;
    }
    number.parse().ok()
}

/// The names of the claims in a queue.
pub(crate) struct ClaimNames {
    /// The claims with regular sequence numbers, sorted by number.
    pub(crate) ordered: Vec<String>,
    /// The later claims, whose numbers have overflowed, in no particular order.
    pub(crate) overflowed: Vec<String>,
}

impl ClaimNames {
    pub(crate) fn is_empty(&self) -> bool {
        self.ordered.is_empty() && self.overflowed.is_empty()
    }
}

/// Sorts the claims among `children` by their sequence numbers.
///
/// When the server's counter reaches `i32::MAX`, it stops, and every later znode gets that same number. If creates run
/// concurrently at that point, some get negative numbers, which are not unique either. All these claims count as
/// overflowed.
pub(crate) fn by_sequence(children: Vec<String>) -> ClaimNames {
    let mut ordered = Vec::new();
    let mut overflowed = Vec::new();
    for znode in children {
        match sequence(&znode) {
            Some(number) if (0..i32::MAX).contains(&number) => ordered.push((number, znode)),
            Some(_) => overflowed.push(znode),
            None => {}
        }
    }
    ordered.sort_unstable();
    ClaimNames { ordered: ordered.into_iter().map(|(_, znode)| znode).collect(), overflowed }
}

/// Identifies the znode of a claim. The core keeps it between calls, as the claim's [`Place`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct ClaimZnode {
    /// The session that owns the znode. The server deletes the znode when that session ends.
    pub(crate) session_id: i64,
    /// The transaction that created the znode. The name alone is not unique once the lock's znode has been recreated.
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
    fn each_lock_name_maps_to_a_distinct_znode() {
        for (name, znode) in [
            ("orders", "orders"),
            ("orders/4711", "orders%2F4711"),
            ("orders%2F4711", "orders%252F4711"),
            (".", "%2E"),
            ("..", "%2E%2E"),
            ("...", "..."),
            ("für 🔒", "f%C3%BCr %F0%9F%94%92"),
        ] {
            let name = LockName::new(name).unwrap();
            assert_eq!(lock_path("/lock", &name), format!("/lock/{znode}"));
            assert_eq!(lock_name(znode), Some(name));
        }
        for znode in ["a%2fb", "%61", "a%", "%FF"] {
            assert_eq!(lock_name(znode), None, "{znode}");
        }
    }

    #[test]
    fn curator_and_kazoo_znodes_are_claims_and_other_data_is_not() {
        let own = OwnerId::random();
        let id = own.to_string();
        let ours = claim_prefix(own, Mode::Exclusive) + "0000000002";
        assert_eq!(ours.len(), "_c_b9bdd4a9-1cd3-4f2a-a52f-5b0ac0ea7a8b-lock-0000000002".len());
        let kazoos = format!("{id}__lock__0000000001");
        let children = [&ours, "config", "_c_x-lock-", "_c_x-lock-7", &kazoos, "x-lock-000000000x"].map(str::to_owned);
        assert_eq!(by_sequence(children.into()).ordered, [&*kazoos, &ours]);
        assert_eq!([&kazoos, &ours].map(|znode| owner(znode)), [&*id, &id]);
        assert_eq!(owner("me-lock-0000000001"), "me");
    }

    #[test]
    fn a_name_that_only_resembles_our_readers_is_a_writer() {
        let own = OwnerId::random();
        for number in ["0000000007", "-2147483648"] {
            let znode = claim_prefix(own, Mode::Shared) + number;
            assert_eq!((mode(&znode), owner(&znode)), (Mode::Shared, own.to_string()));
        }
        let writers = [claim_prefix(own, Mode::Exclusive), "cache-read-lock-".into(), "_c_cache-read-lock-".into()];
        assert_eq!(conflicting(&writers.map(|znode| znode + "0000000007"), Mode::Shared).count(), 3);
    }

    #[test]
    fn the_largest_and_negative_sequence_numbers_imply_no_order() {
        let znodes = |numbers: &[i32]| Vec::from_iter(numbers.iter().map(|number| format!("x-lock-{number:010}")));
        let ClaimNames { ordered, overflowed } = by_sequence(znodes(&[i32::MIN, i32::MAX - 1, i32::MAX, 0]));
        assert_eq!(ordered, znodes(&[0, i32::MAX - 1]));
        assert_eq!(overflowed, znodes(&[i32::MIN, i32::MAX]));
    }
}
