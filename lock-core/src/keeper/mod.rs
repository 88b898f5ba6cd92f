//! The I/O of a client. Each claim has a [`Keeper`] task, which performs the actions of the claim's
//! [lifecycle](crate::lifecycle). A client's keepers run in the client's [`Background`], and share one
//! [`ClientContext`].

mod admission;
mod background;
mod calls;
mod context;
mod driver;
mod exit;
mod highest_tokens;
mod local_queue;
mod observable;
mod outcome;
mod registry;
mod release_limit;
mod replies;
mod service;
mod takeovers;
mod timer;
mod watch;
mod watch_pacer;

pub(crate) use self::background::{Background, is_client_thread};
pub(crate) use self::context::ClientContext;
pub(crate) use self::driver::Keeper;
#[cfg(feature = "test-util")]
pub(crate) use self::exit::flush;
pub(crate) use self::highest_tokens::HighestTokens;
pub(crate) use self::local_queue::QueueTicket;
pub(crate) use self::observable::Observable;
pub(crate) use self::outcome::Outcome;
pub(crate) use self::watch::{Target, Watches};

/// The counters, queues and registries of a part of a client, each with its name and size. All are zero in an idle
/// client.
///
/// Each `usage` method destructures its type without `..`, so that the compiler points out a new field. A field that it
/// ignores is a setting, an estimate, a flag or a bounded cache.
#[cfg(feature = "test-util")]
pub(crate) type Usage = Vec<(&'static str, usize)>;

#[cfg(test)]
mod tests;
