//! One of the servers that keep the locks together, as the majority's logic sees them.
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use lock_core::{Claim, Finding, LockName, Result, Timeouts, Watching};
use lock_redis::parts::StoredGrant;

use crate::rules::{Action, Grant};

/// One of the servers. It answers requests, and knows nothing of the others.
///
/// `Display` shows it as in messages. Each future owns what it needs, since it goes on after its caller has heard
/// enough from the others.
pub trait Instance: fmt::Debug + fmt::Display + Send + Sync + 'static {
    /// Asks the server to do something for a claim.
    fn ask(self: Arc<Self>, request: Arc<Request>) -> impl Future<Output = Result<Vote>> + Send;

    /// Tells who has the lock here.
    fn inspect(self: Arc<Self>, name: LockName) -> impl Future<Output = Result<Option<StoredGrant>>> + Send;

    /// Tells who has the locks whose names begin with `beginning`.
    fn list(self: Arc<Self>, beginning: String) -> impl Future<Output = Result<Vec<(LockName, StoredGrant)>>> + Send;

    /// As [`Backend::watch`](lock_core::Backend::watch), for this server alone.
    fn watch(self: Arc<Self>, claim: Arc<Claim>, what: Watching) -> impl Future<Output = ()> + Send;

    /// Looks whether the server is fit for locks.
    fn preflight(self: Arc<Self>) -> impl Future<Output = Vec<Finding>> + Send;

    /// Closes its connection when the last request over it has ended.
    fn close(&self);

    /// Sends a request that ends a grant. An [`Action::End`] atomically rejects proposals up to `proposed` too, without
    /// counting them as ended grants.
    #[doc(hidden)]
    fn end(self: Arc<Self>, mut request: Arc<Request>, proposed: u64) -> impl Future<Output = Result<Vote>> + Send {
        if let Action::End(grant) = request.action {
            Arc::make_mut(&mut request).action = Action::End(Grant { token: grant.token.max(proposed), ..grant });
        }
        self.ask(request)
    }

    /// As [`Backend::quick_preflight`](lock_core::Backend::quick_preflight), for this server alone.
    #[doc(hidden)]
    fn quick_preflight(self: Arc<Self>) -> impl Future<Output = Vec<Finding>> + Send {
        self.preflight()
    }

    /// Reads the server's time in microseconds, if it has its own clock.
    #[doc(hidden)]
    fn time(&self) -> impl Future<Output = Option<Result<u64>>> + Send {
        async { None }
    }

    /// Returns the highest token that the server could have granted before a recent restart, or 0. It is known once the
    /// server has voted.
    #[doc(hidden)]
    fn token_floor(&self) -> u64 {
        0
    }

    /// As [`Backend::set_timeouts`](lock_core::Backend::set_timeouts).
    #[doc(hidden)]
    fn set_timeouts(&self, _: Timeouts) {}

    /// As [`Backend::needs_connection`](lock_core::Backend::needs_connection), for this server alone.
    #[doc(hidden)]
    fn needs_connection(&self) -> bool {
        false
    }
}

/// A request that goes to all servers.
#[derive(Clone, Debug)]
pub struct Request {
    /// The name of the lock.
    pub name: LockName,
    /// What is asked for.
    pub action: Action,
    /// How long a grant is to live.
    pub ttl: Duration,
    /// What the holder says of itself.
    pub about: String,
}

impl Request {
    /// A request on behalf of a claim.
    pub fn new(claim: &Claim, action: Action) -> Arc<Self> {
        Arc::new(Self { name: claim.name.clone(), action, ttl: claim.ttl, about: claim.about.to_string() })
    }
}

/// A server's answer, and what it is worth.
#[derive(Clone, Debug)]
pub struct Vote {
    /// What it said.
    pub answer: Answer,
    /// How long the server had been up when it was asked.
    pub age: Duration,
}

/// What a server said: its [decision](crate::rules::Decision), and what goes with it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Answer {
    /// Done. The grant lasts this long there.
    Yes(Duration),
    /// Not done, because of the grant that is there, or because there is none.
    No(Option<StoredGrant>),
    /// The lock is free, but the token is not above this one.
    Below(u64),
    /// The token or the fence is too far from the server's time, which is this.
    OffTime(u64),
}
