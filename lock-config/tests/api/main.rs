//! URLs, configurations and connecting, without servers.
#![cfg(test)]

mod blocking;
mod schemes;
mod settings;
