use std::time::{Duration, SystemTime};

use crate::{About, FencingToken, LockName, Mode};

/// The start of the year 10000, as time since the Unix epoch. RFC 3339 cannot express times from then on, and
/// formatters panic on them.
const END_OF_CALENDAR: Duration = Duration::from_secs(253_402_300_800);

/// The holder of a lock, as reported by the service. Fields that the service cannot provide are `None`.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Holder {
    /// The lock's name.
    pub name: LockName,
    /// The owner, as stored by the service. It can be arbitrary text if another tool created the lock.
    pub owner: String,
    /// The grant's fencing token.
    pub token: Option<FencingToken>,
    /// The label that the holder set.
    pub label: Option<String>,
    /// The holder's host name.
    pub host: Option<String>,
    /// The holder's process ID.
    pub pid: Option<u32>,
    /// When the holder acquired the lock, by the holder's wall clock. For a waiter, this is when it began to wait.
    pub since: Option<SystemTime>,
    /// The time until the grant expires, unless it is extended. On Redlock, this is an upper bound.
    pub remaining: Option<Duration>,
    /// The holder's mode. If it is shared, the lock may have [other holders](crate::Lock::holders).
    pub mode: Mode,
    /// During a migration, if only one of the two services has this grant, the name of that service. Otherwise `None`.
    #[doc(hidden)]
    pub only_on: Option<&'static str>,
}

impl Holder {
    /// Creates an exclusive holder with only a lock name and an owner.
    pub fn new(name: LockName, owner: impl Into<String>) -> Self {
        Self {
            name,
            owner: owner.into(),
            token: None,
            label: None,
            host: None,
            pid: None,
            since: None,
            remaining: None,
            mode: Mode::Exclusive,
            only_on: None,
        }
    }

    /// Sets the holder's mode.
    #[must_use]
    pub fn with_mode(mut self, mode: Mode) -> Self {
        self.mode = mode;
        self
    }

    /// Sets the grant's fencing token.
    #[must_use]
    pub fn with_token(mut self, token: FencingToken) -> Self {
        self.token = Some(token);
        self
    }

    /// Sets the label, host, process ID and start time from `about`. A time after the year 9999 is treated as unknown.
    #[must_use]
    pub fn with_about(mut self, about: &About) -> Self {
        self.label.clone_from(&about.label);
        self.host = Some(about.host.to_string());
        self.pid = Some(about.pid);
        let is_in_calendar = about.since < SystemTime::UNIX_EPOCH + END_OF_CALENDAR;
        self.since = if is_in_calendar { Some(about.since) } else { None };
        self
    }

    /// Sets the time until the grant expires.
    #[must_use]
    pub fn with_remaining(mut self, remaining: Duration) -> Self {
        self.remaining = Some(remaining);
        self
    }

    /// Removes the fields that only a grant has.
    pub(crate) fn into_waiter(self) -> Self {
        Self { token: None, remaining: None, ..self }
    }
}

/// Serializes the same fields as `lockctl inspect --json`. `since` is formatted as RFC 3339, and `remaining` becomes
/// the field `remaining_ms`. Unknown values are null.
#[cfg(feature = "serde")]
impl serde::Serialize for Holder {
    fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        use serde::ser::SerializeStruct;

        let calendar = SystemTime::UNIX_EPOCH..SystemTime::UNIX_EPOCH + END_OF_CALENDAR;
        let since = self.since.filter(|since| calendar.contains(since));
        let millis = |duration: Duration| u64::try_from(duration.as_millis()).unwrap_or(u64::MAX);
        let mut fields = serializer.serialize_struct("Holder", 9)?;
        fields.serialize_field("name", &self.name)?;
        fields.serialize_field("owner", &self.owner)?;
        fields.serialize_field("token", &self.token.map(FencingToken::as_u64))?;
        fields.serialize_field("label", &self.label)?;
        fields.serialize_field("host", &self.host)?;
        fields.serialize_field("pid", &self.pid)?;
        fields.serialize_field("since", &since.map(|since| humantime::format_rfc3339_seconds(since).to_string()))?;
        fields.serialize_field("remaining_ms", &self.remaining.map(millis))?;
        fields.serialize_field("mode", self.mode.as_str())?;
        fields.end()
    }
}
