//! Runs the code of `docs/guide/fencing.md` on real resources.
pub(crate) mod postgres;
pub(crate) mod redis;
pub(crate) mod sql;
pub(crate) mod zookeeper;

use lock_core::FencingToken;

/// The tokens of two holders, the older one first. As text they have another order than as numbers.
fn tokens() -> [FencingToken; 2] {
    [9, 10].map(|token| FencingToken::new(token).unwrap())
}
