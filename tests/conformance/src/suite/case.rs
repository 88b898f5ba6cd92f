//! A case, and the macro that lists a group's cases.
use std::fmt;
use std::pin::Pin;

use crate::suite::need::Environment;
use crate::{Need, Trial};

/// Starts the skip reason of a store's case whose hook is missing.
pub(crate) const NOT_CHECKED: &str = "not checked: ";

/// A single test case of the suite.
#[derive(Clone, Copy)]
pub struct Case {
    pub(crate) group: &'static str,
    pub(crate) function: &'static str,
    pub(crate) since: u32,
    pub(crate) needs: &'static [Need],
    pub(crate) body: Body,
}

/// A type-erased `async fn(&Trial)`.
pub(crate) type Body = for<'a> fn(&'a Trial) -> Pin<Box<dyn Future<Output = ()> + 'a>>;

impl Case {
    /// Returns the name used in listings and filters, in the form `group::case`.
    pub fn name(&self) -> String {
        format!("{}::{}", self.group, self.function)
    }

    /// Returns the suite version that introduced this case. Runs of an earlier version skip it.
    pub fn since(&self) -> u32 {
        self.since
    }

    /// Returns the capabilities, hooks and settings that this case requires.
    pub fn needs(&self) -> &'static [Need] {
        self.needs
    }

    /// Returns the unmet needs as a skip reason, if there are any.
    pub(crate) fn skip_reason(&self, environment: &Environment<'_>) -> Option<String> {
        let unmet = self.unmet(environment, |_| true)?;
        // A rule for a feature that the store lacks does not apply. Any other still has to hold.
        let is_unchecked_rule = self.group == "store" && self.backend_skip_reason(environment).is_none();
        Some(if is_unchecked_rule { format!("{NOT_CHECKED}{unmet}") } else { unmet })
    }

    /// Like [`skip_reason`](Self::skip_reason), but only for the needs that depend on the backend's capabilities.
    pub(crate) fn backend_skip_reason(&self, environment: &Environment<'_>) -> Option<String> {
        self.unmet(environment, Need::is_of_the_backend)
    }

    fn unmet(&self, environment: &Environment<'_>, is_relevant: impl Fn(Need) -> bool) -> Option<String> {
        let unmet = self.needs.iter().filter(|need| is_relevant(**need) && !need.is_met_by(environment));
        let unmet: Vec<_> = unmet.map(Need::to_string).collect();
        if unmet.is_empty() { None } else { Some(unmet.join(", ")) }
    }
}

impl fmt::Debug for Case {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Case").field("name", &self.name()).field("needs", &self.needs).finish_non_exhaustive()
    }
}

/// Defines a group's table of cases: the group's name, then each case's function, with the suite version that
/// introduced it (unless that is 1) and its needs.
///
/// A function that is not in its table is dead code, which the compiler reports.
macro_rules! cases {
    ($group:literal: $($function:ident $(since $since:literal)? $(needs $($need:ident)+)?),+ $(,)?) => {
        pub(crate) const CASES: &[$crate::Case] = &[$(
            $crate::Case {
                group: $group,
                function: stringify!($function),
                // The last of the list: the case's own version, or the first one.
                since: { let versions: &[u32] = &[1, $($since)?]; versions[versions.len() - 1] },
                needs: &[$($($crate::Need::$need),+)?],
                body: |t| Box::pin($function(t)),
            }
        ),+];
    };
}
pub(crate) use cases;
