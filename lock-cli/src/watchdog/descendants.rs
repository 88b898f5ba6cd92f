use std::fmt;
use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::process;

use rustix::io::Errno;
use rustix::process::{Pid, PidfdFlags, Signal, kill_process, pidfd_open, pidfd_send_signal};

/// What `/proc` tells of a process. An id is 0 if it is outside of this pid namespace.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Process {
    id: i32,
    /// Its program, by the first letters of its name.
    program: String,
    has_ended: bool,
    parent: i32,
    group: i32,
    session: i32,
    /// When it was started, in the kernel's ticks since the boot.
    started: u64,
}

/// Which descendants of this process are meant.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Reach {
    /// Those that have not left its session.
    Session,
    /// All of them.
    Everywhere,
}

impl Process {
    /// None when it is outside of this pid namespace.
    fn id(&self) -> Option<Pid> {
        Pid::from_raw(self.id)
    }

    /// Its process group; None when that is outside of this pid namespace.
    pub(crate) fn group(&self) -> Option<Pid> {
        Pid::from_raw(self.group)
    }

    /// Sends a signal, and returns whether it was sent. It is not if the process is another user's, or has been reaped:
    /// its ID may then belong to a process that started later.
    pub(crate) fn signal(&self, signal: Signal) -> bool {
        let Some(id) = self.id() else { return false };
        // The descriptor keeps referring to the process that the check sees, however long this thread is paused.
        let descriptor = pidfd_open(id, PidfdFlags::empty());
        if read(self.id).is_none_or(|current| current.started != self.started) {
            return false;
        }
        match descriptor.and_then(|descriptor| pidfd_send_signal(descriptor, signal)) {
            Ok(()) => true,
            Err(Errno::SRCH) => false,
            // Linux before 5.3 and some seccomp profiles lack either call.
            Err(_) => kill_process(id, signal).is_ok(),
        }
    }
}

/// For people, in one line whatever the name contains.
impl fmt::Display for Process {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} (process {})", self.program.escape_debug(), self.id)
    }
}

/// Checks that `/proc` shows the processes that this one can start.
///
/// # Errors
///
/// When it is not mounted, or is that of another pid namespace.
pub(crate) fn check_proc() -> io::Result<()> {
    check(process::id(), fs::read_link("/proc/self"))
}

fn check(own: u32, shown: io::Result<PathBuf>) -> io::Result<()> {
    let shown = shown.map_err(|error| io::Error::other(format!("it is not mounted: {error}")))?;
    if shown == Path::new(&own.to_string()) {
        return Ok(());
    }
    let message = "it belongs to another PID namespace; mount one for this namespace (unshare --mount-proc)";
    Err(io::Error::other(message))
}

/// The descendants of this process, except those that stayed in its process group. Children that were started before
/// `since` are left out, with their descendants: a process that executes lockctl may already have had children.
///
/// A process that has ended counts until this process has asked for its status, since it still has its id. If it is
/// another process that does not ask, it doesn't count.
///
/// # Errors
///
/// When `/proc` can't be read.
pub(crate) fn descendants(reach: Reach, since: u64) -> io::Result<Vec<Process>> {
    let others = all()?;
    let own = i32::try_from(process::id()).ok().and_then(read);
    let own = own.ok_or_else(|| io::Error::other("this process is not listed in /proc"))?;
    Ok(below(&own, others, reach, since))
}

/// Returns the children of this process that have exited and are not reaped yet.
pub(crate) fn zombie_children() -> impl Iterator<Item = Pid> {
    let is_zombie_child = |child: &Process| child.has_ended && child.parent.cast_unsigned() == process::id();
    all().unwrap_or_default().into_iter().filter(is_zombie_child).filter_map(|child| child.id())
}

fn all() -> io::Result<Vec<Process>> {
    let mut processes = Vec::new();
    for entry in fs::read_dir("/proc")? {
        // A process that can't be read has ended meanwhile.
        if let Some(id) = entry?.file_name().to_str().and_then(|name| name.parse().ok()) {
            processes.extend(read(id));
        }
    }
    Ok(processes)
}

/// Whether a shell with job control has started this process's group: nobody else would continue it after a stop.
pub(crate) fn is_a_job() -> bool {
    let mut process = i32::try_from(process::id()).ok().and_then(read);
    while let Some(member) = process {
        process = read(member.parent);
        if let Some(parent) = process.as_ref().filter(|parent| parent.group != member.group) {
            return parent.session == member.session;
        }
    }
    false
}

fn below(own: &Process, mut others: Vec<Process>, reach: Reach, since: u64) -> Vec<Process> {
    let mut found = vec![own.clone()];
    let mut looked_at = 0;
    while let Some(parent) = found.get(looked_at).map(|process| process.id) {
        found.extend(others.extract_if(.., |process| process.parent == parent && process.started >= since));
        looked_at += 1;
    }
    let counts = |process: &Process| !process.has_ended || process.parent == own.id;
    let is_meant = |process: &Process| reach == Reach::Everywhere || process.session == own.session;
    found.retain(|process| counts(process) && is_meant(process) && process.group != own.group);
    found
}

fn read(id: i32) -> Option<Process> {
    let stat = fs::read(format!("/proc/{id}/stat")).ok()?;
    let stat = String::from_utf8_lossy(&stat);
    // The program's name may contain anything, and ends with the last parenthesis.
    let (program, numbers) = stat.split_once('(')?.1.rsplit_once(") ")?;
    let mut words = numbers.split(' ');
    let has_ended = matches!(words.next()?, "Z" | "X");
    let mut number = || words.next()?.parse().ok();
    let (parent, group, session) = (number()?, number()?, number()?);
    // Fifteen others are in between.
    let started = words.nth(15)?.parse().ok()?;
    Some(Process { id, program: program.to_owned(), has_ended, parent, group, session, started })
}

/// When a process was started. A moment that never comes if it is gone.
pub(crate) fn started(id: u32) -> u64 {
    i32::try_from(id).ok().and_then(read).map_or(u64::MAX, |process| process.started)
}

/// This process's group, for the terminal. None when it is outside of this pid namespace.
pub(crate) fn own_group() -> Option<Pid> {
    i32::try_from(process::id()).ok().and_then(read)?.group()
}

#[cfg(test)]
mod tests {
    use std::os::unix::process::ExitStatusExt;

    use super::*;

    fn process(id: i32, parent: i32, group: i32, session: i32) -> Process {
        Process { id, program: "test".to_owned(), has_ended: false, parent, group, session, started: 7 }
    }

    fn ended(process: Process) -> Process {
        Process { has_ended: true, ..process }
    }

    #[test]
    fn this_process_is_read_from_proc() {
        let own = i32::try_from(process::id()).unwrap();
        assert_eq!(read(own).map(|process| process.id), Some(own));
        assert_eq!(read(i32::MAX), None);
    }

    #[test]
    fn a_later_process_with_the_same_id_is_not_signalled() {
        let mut child = process::Command::new("sleep").arg("60").spawn().unwrap();
        let current = read(child.id().cast_signed()).unwrap();
        let earlier = Process { started: current.started - 1, ..current.clone() };
        let sent = [earlier.signal(Signal::KILL), current.signal(Signal::TERM)];
        assert_eq!((sent, child.wait().unwrap().signal()), ([false, true], Some(Signal::TERM.as_raw())));
        assert!(!current.signal(Signal::KILL));
    }

    #[test]
    fn a_proc_of_no_use_is_told_from_a_good_one() {
        assert!(check_proc().is_ok());
        assert!(check(7, Ok("7".into())).is_ok());
        let foreign = check(7, Ok("4711".into())).unwrap_err().to_string();
        assert!(foreign.contains("another PID namespace"), "{foreign}");
        let missing = check(7, Err(io::ErrorKind::NotFound.into())).unwrap_err().to_string();
        assert!(missing.contains("not mounted"), "{missing}");
    }

    #[test]
    fn descendants_are_found_through_their_parents() {
        let own = process(10, 1, 10, 5);
        let mut others = vec![
            process(14, 13, 13, 5),
            process(13, 12, 13, 5),
            process(12, 10, 12, 5),
            process(20, 1, 20, 5),
            own.clone(),
            process(16, 15, 15, 15),
            process(15, 10, 15, 15),
            process(17, 15, 12, 5),
            process(18, 10, 10, 5),
            ended(process(19, 12, 12, 5)),
            ended(process(21, 10, 12, 5)),
        ];
        let found = |others: &[Process], reach, since| {
            let mut found: Vec<_> =
                below(&own, others.to_vec(), reach, since).iter().map(|process| process.id).collect();
            found.sort_unstable();
            found
        };
        assert_eq!(found(&others, Reach::Session, 0), [12, 13, 14, 17, 21]);
        assert_eq!(found(&others, Reach::Everywhere, 0), [12, 13, 14, 15, 16, 17, 21]);
        others[2].started = 6;
        assert_eq!(found(&others, Reach::Everywhere, 7), [15, 16, 17, 21]);
    }
}
