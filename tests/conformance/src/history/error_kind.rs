//! Serializes an error kind as its name, for `#[serde(with)]`.
use lock_core::ErrorKind;
use serde::de::Error;
use serde::{Deserialize, Deserializer, Serializer};

const KINDS: [ErrorKind; 10] = [
    ErrorKind::Timeout,
    ErrorKind::Lost,
    ErrorKind::Unavailable,
    ErrorKind::Denied,
    ErrorKind::Unsupported,
    ErrorKind::InvalidName,
    ErrorKind::InvalidConfig,
    ErrorKind::Closed,
    ErrorKind::TokenRegression,
    ErrorKind::Unexpected,
];

pub(crate) fn serialize<S: Serializer>(kind: &ErrorKind, to: S) -> Result<S::Ok, S::Error> {
    to.collect_str(kind)
}

pub(crate) fn deserialize<'de, D: Deserializer<'de>>(from: D) -> Result<ErrorKind, D::Error> {
    let name = String::deserialize(from)?;
    let found = KINDS.into_iter().find(|kind| kind.to_string() == name);
    found.ok_or_else(|| D::Error::custom(format!("unknown error kind {name:?}")))
}
