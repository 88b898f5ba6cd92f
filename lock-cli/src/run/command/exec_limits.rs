//! Checks that the operating system can pass a command line and an environment to a new process.
//!
//! lockctl checks this before it acquires. Otherwise it could wait for a lock, or record a period, for a command that
//! cannot start.
use std::collections::HashMap;
use std::env;
use std::ffi::{OsStr, OsString};

use lock_config::unstable::env::Variables;
use rustix::param::page_size;
use rustix::process::{Resource, getrlimit};

use crate::exit::{Failure, Status};

/// The longest `#!` line that the kernel reads.
const INTERPRETER_BYTES: usize = 256;

/// Checks `command`, with the environment of this process as changed by `variables`.
pub(crate) fn check(command: &[OsString], variables: Variables) -> Result<(), Failure> {
    let mut environment = HashMap::<OsString, OsString>::from_iter(env::vars_os());
    for (name, value) in variables {
        let Some(value) = value else {
            environment.remove(&OsString::from(name));
            continue;
        };
        check_variable(&name, &value)?;
        environment.insert(name.into(), value.into());
    }

    let lengths = environment.iter().map(|(name, value)| name.len() + "=".len() + value.len());
    let lengths = lengths.chain(command.iter().map(|word| word.len()));
    // Each string also needs its terminator and a pointer.
    let total = added_bytes(&command[0]) + lengths.map(|length| length + 1 + size_of::<usize>()).sum::<usize>();
    let limit = total_limit();
    if total > limit {
        return Err(refusal(&format!("its arguments and environment need {total} bytes, and the limit is {limit}")));
    }
    Ok(())
}

/// Returns the most that the kernel adds: the program's path, and for a script its interpreter and that path again.
fn added_bytes(program: &OsStr) -> usize {
    let directories = env::var_os("PATH").unwrap_or_default();
    let longest_directory = env::split_paths(&directories).map(|directory| directory.as_os_str().len()).max();
    let path = longest_directory.unwrap_or(0) + "/".len() + program.len() + 1;
    2 * path + INTERPRETER_BYTES
}

/// The error does not show the value, which may contain a password.
fn check_variable(name: &str, value: &str) -> Result<(), Failure> {
    if value.contains('\0') {
        return Err(refusal(&format!("{name} would contain a NUL character; remove it from the configuration")));
    }
    // Only Linux has a limit for each string. It includes the terminator.
    let limit = 32 * page_size() - 1;
    let length = name.len() + "=".len() + value.len();
    if cfg!(target_os = "linux") && length > limit {
        let remedy = "use fewer locks, or a smaller configuration";
        return Err(refusal(&format!("{name} needs {length} bytes, and the limit is {limit}; {remedy}")));
    }
    Ok(())
}

/// Returns the limit for all strings together. `sysconf` is no substitute, since musl always reports the minimum.
fn total_limit() -> usize {
    if cfg!(target_os = "macos") {
        return 1 << 20;
    }
    let stack = getrlimit(Resource::Stack).current.map_or(usize::MAX, |bytes| bytes as usize);
    (stack / 4).clamp(128 << 10, 6 << 20)
}

fn refusal(reason: &str) -> Failure {
    Failure::new(Status::NOT_EXECUTABLE, format!("cannot run the command: {reason}"))
}
