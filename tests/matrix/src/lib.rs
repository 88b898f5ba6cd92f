//! Starts a [`Deployment`] of any backend, and runs generic [`Tests`] on all of them.
#![allow(clippy::unwrap_used, clippy::missing_errors_doc, reason = "a test that fails")]
#![allow(missing_debug_implementations, reason = "only tests use these types")]

mod assertions;
mod backends;
mod certificate;
mod conformance;
mod date_shift;
mod deployment;
pub mod interceptor;
mod registry;
mod servers;
mod users;

pub use assertions::{assert_fails, until};
pub use backends::Kind;
pub use certificate::Certificate;
pub use conformance::{StoreSubject, Subject, cases_needing};
pub use date_shift::DateShift;
pub use deployment::Deployment;
pub use registry::{GenericTest, Tests};
pub use servers::{Access, Options, PASSWORD};
pub use users::Users;
