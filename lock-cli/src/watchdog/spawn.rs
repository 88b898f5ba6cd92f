//! Starts the command.
use std::ffi::OsStr;
use std::io;
use std::os::unix::process::CommandExt;
use std::process::Command;

use rustix::io::Errno;
use rustix::process::Pid;

use crate::open_files::with_limit;
use crate::watchdog::messages::Job;

/// Starts the command as the leader of a new process group. It inherits everything that `job` does not change.
pub(super) fn spawn(job: &Job) -> io::Result<Pid> {
    let command = job.command.iter().map(AsRef::as_ref);
    with_limit(job.open_files, || match spawn_words(job, command.clone()) {
        // The program is probably a script without a `#!` line. Pass it to a shell, which looks it up again and runs it
        // as a script, unless it is a binary file.
        Err(error) if Errno::from_io_error(&error) == Some(Errno::NOEXEC) => {
            spawn_words(job, ["/bin/sh", "-c", r#"exec "$0" "$@""#].map(OsStr::new).into_iter().chain(command))
        }
        spawned => spawned,
    })
}

fn spawn_words<'a>(job: &Job, mut words: impl Iterator<Item = &'a OsStr>) -> io::Result<Pid> {
    let mut command = Command::new(words.next().expect("a job has a program"));
    for (name, value) in &job.variables {
        match value {
            Some(value) => command.env(name, value),
            None => command.env_remove(name),
        };
    }
    Ok(Pid::from_child(&command.args(words).process_group(0).spawn()?))
}
