//! A [`Store`](lock_record::Store) under test: its hooks, and the checked calls that its cases are written in.

pub(crate) mod client;
pub(crate) mod erased;
pub(crate) mod hooks;
pub(crate) mod service;
