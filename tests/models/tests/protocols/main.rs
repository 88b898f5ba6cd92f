//! Checks the protocols of Redlock and of a migration in every interleaving.
#![cfg(test)]

mod migration;
mod redlock;
