//! The entry point: selects the role of this process, parses the command line and runs the subcommand.
use std::env;
use std::io;
use std::process::ExitCode;

use lock_config::Schemes;
use tokio::runtime::{Builder, Runtime};

use crate::args::{Lockctl, Task};
use crate::commands::backends::backends;
#[cfg(feature = "conformance")]
use crate::commands::conformance;
use crate::commands::doctor::doctor;
use crate::commands::inspect::inspect;
use crate::commands::list::list;
use crate::commands::manual::{completions, help, man};
use crate::commands::release::release;
use crate::commands::reset::reset;
use crate::commands::schema::schema;
use crate::commands::tickets::acquire;
use crate::commands::token_offset::token_offset;
use crate::exit::{Failure, Status, log_message};
use crate::migrate::migrate;
use crate::open_files::{self, FOR_RUN, FOR_RUNTIME};
use crate::run::run;
use crate::usage;
use crate::watchdog::handle::{NAME, Watchdog};
use crate::watchdog::watch_over;

/// Runs lockctl with the backends in `schemes`, and returns the exit status for `main` to return.
///
/// Reads the command line and the environment variables `LOCK_URL` and `LOCK_CONFIG`. lockctl re-executes the current
/// program to start its watchdog and the child processes of conformance cases, so any code that `main` runs before this
/// call must be safe to run more than once.
pub fn main_with(schemes: Schemes) -> ExitCode {
    #[cfg(feature = "conformance")]
    if lock_conformance::is_asked_by_a_case() {
        return conformance::serve(&schemes);
    }
    if env::args_os().next().is_some_and(|name| name == NAME) {
        let watched =
            watch_over().map_err(|error| Failure::system("the watchdog cannot supervise the command", &error));
        return exit_code(watched.map(|()| Status::DONE.into()));
    }
    let needed_files = if Lockctl::is_run() { FOR_RUN } else { FOR_RUNTIME };
    if let Err(failure) = open_files::reserve(needed_files) {
        return exit_code(Err(failure));
    }
    let runtime = match Builder::new_current_thread().enable_all().build() {
        Ok(runtime) => runtime,
        Err(error) => return exit_code(Err(Failure::system("cannot start the async runtime", &error))),
    };
    // Spawn the watchdog early. Its startup takes about as long as parsing the command line and acquiring the lock, so
    // the two overlap.
    let watchdog = if Lockctl::is_run() { Some(runtime.block_on(async { Watchdog::new() })) } else { None };
    let result = match Lockctl::parse_task() {
        Ok(task) => perform(task, watchdog, &schemes, &runtime),
        Err(error) => {
            if let Some(Ok(watchdog)) = watchdog {
                watchdog.dismiss();
            }
            Ok(usage::report(error).into())
        }
    };
    // Dropping the runtime would delay the exit. It would also wait for any blocking call that hangs, such as one on an
    // unresponsive disk.
    std::mem::forget(runtime);
    exit_code(result)
}

/// Prints the failure, if any, and returns the exit status.
fn exit_code(result: Result<ExitCode, Failure>) -> ExitCode {
    result.unwrap_or_else(|failure| {
        log_message(failure.message);
        failure.status.into()
    })
}

fn perform(
    task: Task,
    watchdog: Option<io::Result<Watchdog>>,
    schemes: &Schemes,
    runtime: &Runtime,
) -> Result<ExitCode, Failure> {
    let status = match task {
        #[cfg(feature = "conformance")]
        // The suite creates its own runtimes, so it cannot run inside this one.
        Task::Conformance(args) => return conformance::conformance(&args, schemes, runtime),
        Task::Run(args) => {
            runtime.block_on(async { run(&args, schemes, watchdog.unwrap_or_else(Watchdog::new)).await })
        }
        Task::Acquire(args) => runtime.block_on(acquire(&args, schemes)),
        Task::Inspect(args) => runtime.block_on(inspect(args, schemes)),
        Task::List(args) => runtime.block_on(list(&args, schemes)),
        Task::Release(args) => runtime.block_on(release(args, schemes)),
        Task::Reset(args) => runtime.block_on(reset(&args, schemes)),
        Task::Backends(args) => backends(&args, schemes),
        Task::Doctor(args) => runtime.block_on(doctor(&args, schemes)),
        Task::Migrate(args) => runtime.block_on(migrate(&args, schemes)),
        Task::TokenOffset(args) => runtime.block_on(token_offset(&args, schemes)),
        Task::Schema(args) => schema(&args, schemes),
        Task::Completions(args) => completions(&args),
        Task::Man(args) => man(&args),
        Task::Help(args) => help(&args),
    };
    status.map(ExitCode::from)
}
