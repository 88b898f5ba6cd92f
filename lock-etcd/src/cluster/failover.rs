//! Collects the errors that the members return for one request. Decides whether the request fails over or gives up, and
//! merges the errors into one.
use std::collections::{BTreeMap, BTreeSet};

use lock_core::{Error, ErrorKind, Result};
use lock_net::is_connection_refused;

use super::hedging::CutShort;
use crate::error::is_unusable_member;

/// The failed attempts of one request. Members are identified by their index.
#[derive(Default)]
pub(super) struct Failures {
    member_count: usize,
    /// The most relevant error that a retry may fix.
    transient: Option<Error>,
    /// The error of each member on which a retry cannot help, for example because its certificate is rejected.
    unusable: BTreeMap<usize, Error>,
    /// The members that refused the connection or were unusable, since the last failure of another kind.
    refused: BTreeSet<usize>,
    /// Whether a failed attempt may have taken effect, or may still do so.
    pub(super) in_doubt: bool,
}

impl Failures {
    pub(super) fn new(member_count: usize) -> Self {
        Self { member_count, ..Self::default() }
    }

    /// Records a member's error. Fails with that error instead if every other member would reject the request too.
    pub(super) fn record(&mut self, member: usize, is_unusable: bool, error: Error) -> Result<()> {
        if !is_unusable && error.kind() != ErrorKind::Unavailable {
            return Err(if self.in_doubt { error.with_possible_effect() } else { error });
        }
        self.in_doubt |= !error.had_no_effect();
        if is_unusable || is_connection_refused(&error) {
            self.refused.insert(member);
        } else {
            self.refused.clear();
        }
        if is_unusable {
            self.unusable.insert(member, error);
        } else if self.replaces_transient(&error) {
            self.transient = Some(error);
        }
        Ok(())
    }

    /// Whether to report `error` instead of the previous transient error.
    ///
    /// The latest error wins, unless the previous one is [short-lived](Error::is_short_lived). An attempt that the
    /// deadline has cut short does not replace that, since it says nothing about the cause. A lasting error, such as a
    /// refused connection, replaces it only once no member is left to try.
    fn replaces_transient(&self, error: &Error) -> bool {
        let previous_is_short_lived = self.transient.as_ref().is_some_and(Error::is_short_lived);
        if previous_is_short_lived && error.has_marker::<CutShort>() {
            return false;
        }
        if previous_is_short_lived && !error.is_short_lived() {
            return self.all_unusable() || self.all_refused();
        }
        true
    }

    /// Whether to give up. That is the case if all members are unusable, or if all of them refuse connections and no
    /// earlier attempt is still pending.
    pub(super) fn is_final(&self, has_pending: bool) -> bool {
        self.all_unusable() || (self.all_refused() && !has_pending)
    }

    fn all_unusable(&self) -> bool {
        self.unusable.len() == self.member_count
    }

    fn all_refused(&self) -> bool {
        self.refused.len() == self.member_count
    }

    pub(super) fn into_error(self) -> Error {
        let transient = if self.all_unusable() { None } else { self.transient };
        let error = combine(transient, self.unusable.into_values().next());
        // Even if the last attempt had no effect, an earlier one may have had one.
        if self.in_doubt { error.with_possible_effect() } else { error }
    }
}

/// Merges `errors`, which has one error for each member, into the error of the whole cluster.
pub(crate) fn cluster_error(errors: Vec<Error>) -> Error {
    let (mut transient, mut permanent): (Vec<_>, Vec<_>) =
        errors.into_iter().partition(|error| error.kind() == ErrorKind::Unavailable);
    // An error such as a wrong password applies to the whole cluster.
    if let Some(error) = permanent.iter().find(|error| !is_unusable_member(error)) {
        return error.clone();
    }
    // Sort the short-lived errors last, so that `pop` prefers them. A lasting error would mislead: one member that
    // refuses connections does not show that the others will stay unavailable.
    transient.sort_by_key(Error::is_short_lived);
    combine(transient.pop(), permanent.pop())
}

/// Returns the error of a request that no member served. It is transient if any member may recover.
fn combine(transient: Option<Error>, permanent: Option<Error>) -> Error {
    match (transient, permanent) {
        (Some(transient), Some(permanent)) => transient.in_context(format_args!("{permanent}; also")),
        (transient, permanent) => transient.or(permanent).expect("a member has failed"),
    }
}

#[cfg(test)]
mod tests {
    use std::future::pending;
    use std::time::Duration;

    use lock_core::Timeouts;
    use lock_core::internal::SharedAttempt;
    use tokio::time::Instant;

    use super::*;
    use crate::cluster::hedging::{Hedging, Latency, Target};
    use crate::cluster::member::Timed;

    /// Returns a request's error if its first attempt is rejected, and its second gets no response in the `time_left`.
    async fn error_after_rejection(time_left: Duration) -> Error {
        let mut failures = Failures::new(1);
        failures.record(0, false, Error::new(ErrorKind::Unavailable, "no leader").without_effect()).unwrap();

        let latency = Latency::default();
        let mut hedging = Hedging::new(Duration::from_millis(10), &latency, Timeouts::default());
        let target = Target { index: 0, connection: SharedAttempt::default().join_or_start(|_| true, |_| pending()) };
        hedging.start(&target, pending::<Result<Timed<()>>>());
        let (_, result) = hedging.next(target, Duration::ZERO, Instant::now() + time_left).await;
        failures.record(0, false, result.unwrap_err()).unwrap();
        failures.into_error()
    }

    #[tokio::test]
    async fn an_attempt_that_the_deadline_cuts_short_does_not_hide_the_cause() {
        let error = error_after_rejection(Duration::from_millis(1)).await;
        assert_eq!(error.to_string(), "no leader");
        assert!(!error.had_no_effect(), "the second attempt may still take effect");
    }

    #[tokio::test]
    async fn an_attempt_without_a_response_for_the_hedge_delay_is_the_latest_error() {
        assert_eq!(error_after_rejection(Duration::from_secs(3600)).await.to_string(), "no response");
    }
}
