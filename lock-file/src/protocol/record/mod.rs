//! The record of one generation of a lock.

mod fields;
#[cfg(test)]
mod tests;
mod text_format;

pub(crate) use self::fields::{Record, StoredGrant};
pub(crate) use self::text_format::{CONFIRMED, CONFIRMED_OFFSET, Damage, FREE, HELD_OFFSET, MAX_RECORD_BYTES};
