//! Lets a closure for `catch_unwind` capture the public types.
//!
//! The types do not get these auto traits, because they contain tokio's cells and locks. Implementing the traits by
//! hand is correct: the types are built to be shared between tasks that can be dropped at any await point, so no caller
//! can leave them in an inconsistent state.
use std::panic::{RefUnwindSafe, UnwindSafe};

use crate::backend::RedisBackend;
use crate::connection::Connection;
use crate::server::Server;

impl UnwindSafe for RedisBackend {}
impl RefUnwindSafe for RedisBackend {}
impl UnwindSafe for Server {}
impl RefUnwindSafe for Server {}
impl UnwindSafe for Connection {}
impl RefUnwindSafe for Connection {}
