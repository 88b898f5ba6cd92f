//! The subcommands of lockctl other than `run` and `migrate`, with a module for each.

pub(crate) mod backends;
#[cfg(feature = "conformance")]
pub(crate) mod conformance;
pub(crate) mod doctor;
pub(crate) mod inspect;
pub(crate) mod list;
pub(crate) mod manual;
pub(crate) mod release;
pub(crate) mod reset;
pub(crate) mod schema;
pub(crate) mod tickets;
pub(crate) mod token_offset;
