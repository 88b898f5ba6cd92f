//! The ticket that an application passes on, and its text.
use std::fmt;
use std::str::FromStr;
use std::time::Duration;

use crate::base::excerpt;
use crate::{Error, ErrorKind, FencingToken, OwnerId, Result};

/// The version of the text format, which is its first field.
const VERSION: &str = "1";

/// A lock that [`LockGuard::detach`](crate::LockGuard::detach) has left held, for any client to
/// [`resume`](crate::Lock::resume).
///
/// Pass it on as text, with `Display` and `FromStr` or with serde. The text has at most 128 ASCII letters, digits and
/// dots. It does not name the lock or the service, and it is not a credential: a client with access to the service can
/// read all of its parts there.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
#[cfg_attr(
    feature = "serde",
    derive(serde::Serialize, serde::Deserialize),
    serde(try_from = "String", into = "String")
)]
#[non_exhaustive]
pub struct Ticket {
    pub(crate) owner: OwnerId,
    pub(crate) token: FencingToken,
    pub(super) ttl: Duration,
    /// The fencing token of the marker.
    pub(super) marker_token: FencingToken,
}

impl Ticket {
    pub(super) fn new(owner: OwnerId, token: FencingToken, ttl: Duration, marker_token: FencingToken) -> Self {
        // The text has whole milliseconds, and a ticket should equal the one that is parsed from its text.
        let ttl = Duration::from_millis(ttl.as_millis().try_into().unwrap_or(u64::MAX));
        Self { owner, token, ttl, marker_token }
    }

    /// Returns how long the lock stays held after the last request of a bearer.
    pub const fn ttl(&self) -> Duration {
        self.ttl
    }
}

impl fmt::Display for Ticket {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { owner, token, ttl, marker_token } = self;
        write!(f, "{VERSION}.{owner}.{token}.{}.{marker_token}", ttl.as_millis())
    }
}

/// Parses the `Display` format, and ignores whitespace around it. An error has the kind
/// [`InvalidConfig`](ErrorKind::InvalidConfig).
impl FromStr for Ticket {
    type Err = Error;

    fn from_str(text: &str) -> Result<Self> {
        let text = text.trim();
        parse(text).ok_or_else(|| {
            let message = if text.is_empty() {
                "the ticket is empty; the step that acquires the lock may have failed".to_owned()
            } else {
                format!("invalid ticket \"{}\": expected the whole text of a detached lock's ticket", excerpt(text))
            };
            Error::new(ErrorKind::InvalidConfig, message)
        })
    }
}

fn parse(text: &str) -> Option<Ticket> {
    let [VERSION, owner, token, millis, marker_token] = Vec::from_iter(text.splitn(5, '.'))[..] else { return None };
    Some(Ticket {
        owner: owner.parse().ok()?,
        token: token.parse().ok()?,
        ttl: Duration::from_millis(millis.parse().ok()?),
        marker_token: marker_token.parse().ok()?,
    })
}

impl TryFrom<String> for Ticket {
    type Error = Error;

    fn try_from(text: String) -> Result<Self> {
        text.parse()
    }
}

impl From<Ticket> for String {
    fn from(ticket: Ticket) -> Self {
        ticket.to_string()
    }
}
