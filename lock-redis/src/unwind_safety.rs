//! Lets a closure for `catch_unwind` capture the public types.
//!
//! tokio's cells and locks hide these auto traits. The types are shared between tasks that can be dropped at any await
//! point, so no caller can leave them in an inconsistent state.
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
