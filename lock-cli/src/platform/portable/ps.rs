//! Lists the processes of this machine with ps(1).
use std::time::Duration;
use std::{io, process};

use super::system_programs::output;
use crate::process::Process;

const TIMEOUT: Duration = Duration::from_secs(2);

/// Returns all processes, without their sessions, start times and ignored signals.
pub(super) fn list() -> io::Result<Vec<Process>> {
    let listing = parse(&output("/bin/ps", &["-A", "-o", "pid,ppid,pgid,stat,ucomm"], Some(TIMEOUT))?);
    if !listing.iter().any(|listed| listed.id.cast_unsigned() == process::id()) {
        return Err(io::Error::other("it does not list this process"));
    }
    Ok(listing)
}

fn parse(output: &str) -> Vec<Process> {
    // On macOS, a line break in a program's name starts a new line of output. A name has at most 16 bytes, so skipping
    // lines that short prevents a part of a name from being parsed as a process.
    output.lines().filter(|line| line.len() > 16).filter_map(parse_line).collect()
}

fn parse_line(line: &str) -> Option<Process> {
    let mut words = line.split_ascii_whitespace();
    let mut next_id = || words.next()?.parse::<i32>().ok().filter(|id| *id >= 0);
    Some(Process {
        id: next_id()?,
        parent: next_id()?,
        group: next_id()?,
        // The flag `l` marks a multithreaded process. If that is in state `Z`, only its main thread has exited.
        is_zombie: words.next().map(|state| state.starts_with('Z') && !state.contains('l'))?,
        program: Vec::from_iter(words).join(" "),
        ..Process::default()
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The columns follow the source of Apple's ps.
    #[test]
    fn the_output_of_macos_is_parsed() {
        let lines = [
            "  PID  PPID  PGID STAT UCOMM",
            "    1     0     1 Ss   launchd         ",
            "99998     1   412 ?E+  Web Content     ",
            "  413   412   412 Z+                   ",
            "  414   412   412 S    \n7 1 412 S x    ",
        ];
        let listing = parse(&lines.join("\n"));
        assert_eq!(
            Vec::from_iter(listing.iter().map(|it| (it.id, it.parent, it.group, it.is_zombie, &*it.program))),
            [
                (1, 0, 1, false, "launchd"),
                (99998, 1, 412, false, "Web Content"),
                (413, 412, 412, true, ""),
                (414, 412, 412, false, "")
            ]
        );
    }
}
