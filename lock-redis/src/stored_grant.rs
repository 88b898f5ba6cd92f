//! Parses the value of a lock's key: `<owner> <token> <about>`.
use std::time::Duration;

use lock_core::{FencingToken, Holder, LockName, OwnerId, Result};
use redis::Value;

use crate::error::unexpected;

/// The value of a lock's key while it has readers.
#[doc(hidden)]
pub const SHARED: &[u8] = b"shared";

/// The contents of a lock's key: its holder and its remaining TTL.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StoredGrant {
    /// The value of the key, which is unique to each grant. The scripts return at most its first 64 KiB.
    pub value: Vec<u8>,
    /// The remaining TTL, or `None` if another lock library set the key without an expiry.
    pub left: Option<Duration>,
}

/// The fields of a value in this crate's format.
struct Fields<'a> {
    owner: &'a str,
    token: FencingToken,
    about: &'a str,
}

impl StoredGrant {
    /// Creates a stored grant from a key's value and remaining TTL.
    pub fn new(value: impl Into<Vec<u8>>, left: Option<Duration>) -> Self {
        Self { value: value.into(), left }
    }

    /// Parses a script's response about one lock. Returns `None` if the lock is free.
    pub(crate) fn from_response(response: Value) -> Result<Option<Self>> {
        Ok(Self::read(&mut values(response)?.into_iter()))
    }

    /// Reads the next two elements of a script's response: the key's value and its remaining TTL in milliseconds.
    ///
    /// Returns `None` if the lock is free.
    pub fn read(response: &mut impl Iterator<Item = Value>) -> Option<Self> {
        match (response.next()?, response.next()?) {
            (Value::BulkString(value), Value::Int(left)) => Some(Self { value, left: remaining(left) }),
            _ => None,
        }
    }

    /// Returns the grant's fencing token, or `None` if the value is not in this crate's format.
    pub fn token(&self) -> Option<FencingToken> {
        Some(self.fields()?.token)
    }

    /// Returns whether `owner` holds the lock.
    pub fn belongs_to(&self, owner: OwnerId) -> bool {
        has_owner(&self.value, owner)
    }

    /// Describes the lock's holder. If another lock library wrote the value, the raw value is reported as the owner.
    pub fn holder(&self, name: LockName) -> Holder {
        let mut holder = match self.fields() {
            None => match std::str::from_utf8(&self.value) {
                Ok(text) => Holder::new(name, text),
                Err(_) => Holder::new(name, self.value.escape_ascii().to_string()),
            },
            Some(Fields { owner, token, about }) => {
                let holder = Holder::new(name, owner).with_token(token);
                match about.parse() {
                    Ok(about) => holder.with_about(&about),
                    Err(_) => holder,
                }
            }
        };
        holder.remaining = self.left;
        holder
    }

    /// Returns the owner, the token and the description, if the value is in this crate's format.
    fn fields(&self) -> Option<Fields<'_>> {
        let mut fields = std::str::from_utf8(&self.value).ok()?.splitn(3, ' ');
        let owner = fields.next().filter(|owner| owner.parse::<OwnerId>().is_ok())?;
        let token = fields.next()?.parse().ok()?;
        Some(Fields { owner, token, about: fields.next().unwrap_or_default() })
    }
}

/// Returns whether a lock's value is a grant of `owner`.
pub(crate) fn has_owner(value: &[u8], owner: OwnerId) -> bool {
    value.strip_prefix(owner.to_string().as_bytes()).is_some_and(|rest| rest.starts_with(b" "))
}

/// Converts the result of `PTTL` to a duration. Returns `None` for a negative result, which a key without an expiry
/// has.
pub(crate) fn remaining(millis: i64) -> Option<Duration> {
    u64::try_from(millis).ok().map(Duration::from_millis)
}

/// Returns the elements of a response that must be an array.
pub(crate) fn values(response: Value) -> Result<Vec<Value>> {
    match response {
        Value::Array(values) => Ok(values),
        other => Err(unexpected(&other)),
    }
}
