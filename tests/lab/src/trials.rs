use std::pin::Pin;
use std::process::ExitCode;
use std::time::Duration;

use libtest_mimic::{Arguments, Completion, Trial};
use tokio::runtime::Runtime;
use tokio::time::timeout;

use crate::{Extra, Program};

/// The timeout of each test. Only a test that is stuck takes this long, even on a busy machine.
const TEST_TIMEOUT: Duration = Duration::from_secs(300);

/// An async test function, as produced by [`tests!`](crate::tests).
pub type Test = fn() -> Pin<Box<dyn Future<Output = ()>>>;

/// Runs tests that depend on `program`, from the `main` function of a test target with `harness = false`.
///
/// If the program is not installed, the tests are reported as ignored, with the reason. If the `CI` environment
/// variable is set, they fail instead. Each test times out after 300 s.
///
/// ```no_run
/// # use std::process::ExitCode;
/// # use lock_lab::{REDIS, Server, redis, run_tests, tests};
/// fn main() -> ExitCode {
///     run_tests(REDIS, tests![a_server_can_be_stopped])
/// }
///
/// async fn a_server_can_be_stopped() {
///     Server::start(redis).await.unwrap().stop().unwrap();
/// }
/// ```
pub fn run_tests(program: Program, tests: impl IntoIterator<Item = (&'static str, Test)>) -> ExitCode {
    run_tests_with(tests.into_iter().map(|test| (Some(program), test)))
}

/// Runs tests like [`run_tests`], but with a separate, optional program for each test.
pub fn run_tests_with(tests: impl IntoIterator<Item = (Option<Program>, (&'static str, Test))>) -> ExitCode {
    let trials = tests.into_iter().map(|(program, (name, test))| trial(program, name, test));
    libtest_mimic::run(&Arguments::from_args(), trials.collect()).exit_code()
}

/// Prepares one test of [`run_tests_with`].
pub fn trial<F: Future<Output = ()>>(
    program: Option<Program>,
    name: &str,
    test: impl FnOnce() -> F + Send + 'static,
) -> Trial {
    let skip_reason = Extra::reason_to_skip(name).or_else(|| program?.reason_to_skip());
    Trial::ignorable_test(name, move || {
        if let Some(reason) = skip_reason {
            return Ok(Completion::ignored_with(reason));
        }
        // The runtime is multi-threaded, so background tasks keep running while a test blocks its own thread.
        let runtime = Runtime::new()?;
        let result = runtime.block_on(async { timeout(TEST_TIMEOUT, test()).await });
        runtime.shutdown_background();
        result.map(|()| Completion::Completed).map_err(|_| format!("timed out after {TEST_TIMEOUT:?}").into())
    })
}

/// Builds the list of named tests for [`run_tests`] from async functions that take no arguments.
#[macro_export]
macro_rules! tests {
    ($($test:path),* $(,)?) => {
        [$((stringify!($test), (|| ::std::boxed::Box::pin($test())) as $crate::Test)),*]
    };
}
