//! Reads processes from `/proc`.
use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::{io, process};

use rustix::io::Errno;
use rustix::process::{Pid, PidfdFlags, Signal, kill_process, pidfd_open, pidfd_send_signal};

use crate::process::{Process, SignalMask};

/// Returns `None` if the process does not exist, or is hidden from this user.
pub(crate) fn read_process(id: i32) -> io::Result<Option<Process>> {
    let stat = if_visible(fs::read(format!("/proc/{id}/stat")))?;
    Ok(stat.and_then(|stat| parse(id, &String::from_utf8_lossy(&stat))))
}

fn parse(id: i32, stat: &str) -> Option<Process> {
    // The program's name is in parentheses and may itself contain any character, so it ends at the last `)`.
    let (_id, after_id) = stat.split_once('(')?;
    let (program, fields) = after_id.rsplit_once(") ")?;
    let fields = Vec::from_iter(fields.split(' '));
    // `number` is the field's number in proc_pid_stat(5). The first field after the program's name is number 3.
    let field = |number: usize| fields.get(number - 3);
    Some(Process {
        id,
        program: program.to_owned(),
        // Field 3 is the state of the main thread, which may exit before the other threads. So the process is a zombie
        // only if field 20, the number of threads, is at most 1.
        is_zombie: matches!(*field(3)?, "Z" | "X") && matches!(*field(20)?, "0" | "1"),
        parent: field(4)?.parse().ok()?,
        group: field(5)?.parse().ok()?,
        session: field(6)?.parse().ok()?,
        started: field(22)?.parse().ok()?,
        ignored: SignalMask(field(33)?.parse().ok()?),
    })
}

/// Sends a signal, and returns whether it was sent.
///
/// No signal is sent if the process belongs to another user. Nor is one sent if the process has been reaped, since its
/// ID may then belong to a newer process.
pub(crate) fn signal_process(process: &Process, signal: Signal) -> bool {
    let Some(id) = Pid::from_raw(process.id) else { return false };
    // Open the pidfd before checking the start time. It then refers to the process that was checked, even if this
    // thread is paused and the ID is reused before the signal is sent.
    let descriptor = pidfd_open(id, PidfdFlags::empty());
    if !matches!(read_process(process.id), Ok(Some(current)) if current.started == process.started) {
        return false;
    }
    match descriptor.and_then(|descriptor| pidfd_send_signal(descriptor, signal)) {
        Ok(()) => true,
        Err(Errno::SRCH) => false,
        // Fall back to kill(2): Linux before 5.3 and some seccomp profiles lack one or both of the pidfd calls.
        Err(_) => kill_process(id, signal).is_ok(),
    }
}

/// Returns a list of processes that includes the descendants of `_root`, which is this process or its watchdog.
///
/// This follows the kernel's lists of children, so the cost does not depend on the host's other processes. A kernel
/// without `CONFIG_PROC_CHILDREN` has no such lists, and then all processes are read. Either way, a process that is
/// being reparented may be missed.
pub(crate) fn candidates(_root: Pid) -> io::Result<Vec<Process>> {
    let own = process::id().cast_signed();
    if if_visible(File::open(format!("/proc/{own}/task/{own}/children")))?.is_none() {
        return numbered_entries("/proc")?.into_iter().filter_map(|id| read_process(id).transpose()).collect();
    }
    let mut found = Vec::new();
    let mut unread = children(own)?;
    while let Some(id) = unread.pop() {
        found.extend(read_process(id)?);
        unread.extend(children(id)?);
    }
    // A process that was reparented in the meantime may be in two lists.
    found.sort_by_key(|process| process.id);
    found.dedup_by_key(|process| process.id);
    Ok(found)
}

fn children(parent: i32) -> io::Result<Vec<i32>> {
    let mut children = Vec::new();
    for thread in if_visible(numbered_entries(&format!("/proc/{parent}/task")))?.unwrap_or_default() {
        let list = if_visible(fs::read_to_string(format!("/proc/{parent}/task/{thread}/children")))?;
        children.extend(list.unwrap_or_default().split_whitespace().filter_map(|id| id.parse::<i32>().ok()));
    }
    Ok(children)
}

fn numbered_entries(directory: &str) -> io::Result<Vec<i32>> {
    let mut numbers = Vec::new();
    for entry in fs::read_dir(directory)? {
        numbers.extend(entry?.file_name().to_str().and_then(|name| name.parse::<i32>().ok()));
    }
    Ok(numbers)
}

/// Converts an error into `None` if it means that the process has exited or is hidden. Other errors, such as a lack of
/// descriptors, are returned.
fn if_visible<T>(result: io::Result<T>) -> io::Result<Option<T>> {
    match result.as_ref().err().and_then(Errno::from_io_error) {
        Some(Errno::NOENT | Errno::SRCH | Errno::ACCESS | Errno::PERM) => Ok(None),
        _ => result.map(Some),
    }
}

/// Checks that `/proc` is mounted, and belongs to this PID namespace.
pub(super) fn check_proc() -> io::Result<()> {
    check(process::id(), fs::read_link("/proc/self"))
}

/// Checks that `shown`, the target of the link `/proc/self`, is this process's ID, `own`.
fn check(own: u32, shown: io::Result<PathBuf>) -> io::Result<()> {
    let shown = shown.map_err(|error| io::Error::other(format!("it is not mounted: {error}")))?;
    if shown == Path::new(&own.to_string()) {
        return Ok(());
    }
    let message = "it belongs to another PID namespace; mount one for this namespace (unshare --mount-proc)";
    Err(io::Error::other(message))
}

#[cfg(test)]
mod tests {
    use std::os::unix::process::ExitStatusExt;

    use super::*;

    #[test]
    fn this_process_is_read_from_proc() {
        let own = read_process(process::id().cast_signed()).unwrap().unwrap();
        assert_eq!(own.parent.cast_unsigned(), std::os::unix::process::parent_id());
        assert!(own.ignored.contains(Signal::PIPE) && !own.ignored.contains(Signal::KILL));
        assert_eq!(read_process(i32::MAX).unwrap(), None);
    }

    #[test]
    fn a_lack_of_descriptors_is_not_mistaken_for_an_exit() {
        assert!(if_visible::<()>(Err(Errno::MFILE.into())).is_err());
        assert_eq!(if_visible::<()>(Err(Errno::SRCH.into())).unwrap(), None);
    }

    #[test]
    fn a_later_process_with_the_same_id_is_not_signalled() {
        let mut child = process::Command::new("sleep").arg("60").spawn().unwrap();
        let current = read_process(child.id().cast_signed()).unwrap().unwrap();
        let earlier = Process { started: current.started - 1, ..current.clone() };
        let sent = [signal_process(&earlier, Signal::KILL), signal_process(&current, Signal::TERM)];
        assert_eq!((sent, child.wait().unwrap().signal()), ([false, true], Some(Signal::TERM.as_raw())));
        assert!(!signal_process(&current, Signal::KILL));
    }

    #[test]
    fn an_unusable_proc_is_distinguished_from_a_good_one() {
        assert!(check_proc().is_ok());
        assert!(check(7, Ok("7".into())).is_ok());
        let foreign = check(7, Ok("4711".into())).unwrap_err().to_string();
        assert!(foreign.contains("another PID namespace"), "{foreign}");
        let missing = check(7, Err(io::ErrorKind::NotFound.into())).unwrap_err().to_string();
        assert!(missing.contains("not mounted"), "{missing}");
    }
}
