//! Collects the errors that the members return for one request. Decides whether the request fails over or gives up, and
//! merges the errors into one.
use std::collections::{BTreeMap, BTreeSet};

use lock_core::{Error, ErrorKind, Result};
use lock_net::is_connection_refused;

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
    /// The latest error wins, with one exception. A lasting error, such as a refused connection, replaces a
    /// [short-lived error](Error::is_short_lived) only once no member is left to try.
    fn replaces_transient(&self, error: &Error) -> bool {
        let previous_is_short_lived = self.transient.as_ref().is_some_and(Error::is_short_lived);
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
