//! Builds the list of tests from calls with arguments.
use lock_lab::{Extra, Program, Test};

type Named = (&'static str, Test);

/// Tests, each with the program that it needs.
pub(crate) type Tests = Vec<(Option<Program>, Named)>;

/// Names each async call after its own text.
macro_rules! calls {
    ($($call:expr),+ $(,)?) => {
        [$((
            &*stringify!($call).replace('\n', " ").replace(" :: ", "::").replace(" (", "(").leak(),
            (|| Box::pin($call)) as lock_lab::Test,
        )),+]
    };
}

pub(crate) use calls;

pub(crate) fn needing(
    program: Option<Program>,
    default: impl IntoIterator<Item = Named>,
    with_releases: impl IntoIterator<Item = Named>,
) -> Tests {
    default.into_iter().chain(Extra::RELEASES.tests(with_releases)).map(|test| (program, test)).collect()
}
