//! Fetches the keys that sign requests.
mod issuer;
mod keys;
mod profile_chain;
mod role;
mod source;
mod sso;
mod sso_cache;

pub(crate) use self::issuer::Issuer;
pub(crate) use self::keys::{Keys, Services, parse_time};
pub(crate) use self::source::KeySource;
pub(crate) use self::sso::Sso;
