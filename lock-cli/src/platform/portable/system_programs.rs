//! Runs system programs, for information that would otherwise need unsafe code.
use std::io::{self, Read};
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixStream;
use std::process::{Command, Stdio};
use std::time::Duration;

use nix::sys::signal::{SigSet, SigmaskHow};
use rustix::process::Signal;

use crate::process::SignalMask;

const MAX_OUTPUT_MIB: usize = 16;

/// Returns the output of `program`, which is killed if it writes nothing for `timeout`.
pub(super) fn output(program: &str, arguments: &[&str], timeout: Option<Duration>) -> io::Result<String> {
    let (reader, writer) = UnixStream::pair()?;
    // Set the timeout before starting the program, since macOS refuses the call once the other end is closed.
    reader.set_read_timeout(timeout)?;
    let mut child = Command::new(program)
        .args(arguments)
        .env_clear()
        .stdin(Stdio::null())
        .stdout(OwnedFd::from(writer))
        .stderr(Stdio::null())
        .spawn()?;
    let output = read_all(reader).inspect_err(|_| {
        // Do not wait for the killed program, since it may be stuck in the kernel.
        let _ = child.kill();
    })?;
    // Ignore an error from `wait`, since another thread may have reaped the child already.
    match child.wait() {
        Ok(status) if !status.success() => Err(io::Error::other(status.to_string())),
        _ => Ok(String::from_utf8_lossy(&output).into_owned()),
    }
}

fn read_all(reader: UnixStream) -> io::Result<Vec<u8>> {
    let mut output = Vec::new();
    match reader.take((MAX_OUTPUT_MIB << 20) as u64 + 1).read_to_end(&mut output) {
        Ok(length) if length <= MAX_OUTPUT_MIB << 20 => Ok(output),
        Ok(_) => Err(io::Error::other(format!("it printed too much: the limit is {MAX_OUTPUT_MIB} MiB"))),
        Err(error) if error.kind() == io::ErrorKind::WouldBlock => Err(io::ErrorKind::TimedOut.into()),
        Err(error) => Err(error),
    }
}

/// Finds out which of the signals that lockctl handles are ignored in this process.
///
/// Bash inherits the ignored signals, and cannot trap them. So a Bash script sets a trap for each signal and sends that
/// signal to itself. If the trap does not run, the signal is ignored. `/bin/sh` would not work, because it may be zsh,
/// which can trap an ignored signal.
pub(crate) fn ignored_signals() -> io::Result<SignalMask> {
    const SIGNALS: [(Signal, &str); 8] = [
        (Signal::HUP, "HUP"),
        (Signal::INT, "INT"),
        (Signal::QUIT, "QUIT"),
        (Signal::TERM, "TERM"),
        (Signal::USR1, "USR1"),
        (Signal::USR2, "USR2"),
        (Signal::TSTP, "TSTP"),
        (Signal::CONT, "CONT"),
    ];
    let script = SIGNALS.map(|(_, name)| format!("trap 'echo {name}' {name}; kill -s {name} $$ || exit; ")).concat();
    // Unblock all signals while the shell runs. It would inherit the blocked ones, which would then appear to be
    // ignored.
    let blocked = SigSet::empty().thread_swap_mask(SigmaskHow::SIG_SETMASK)?;
    let trapped = output("/bin/bash", &["--posix", "-c", &(script + ":")], None);
    blocked.thread_set_mask()?;
    let trapped = trapped.map_err(|error| io::Error::other(format!("/bin/bash: {error}")))?;
    let ignored = SIGNALS.into_iter().filter(|(_, name)| !trapped.contains(name));
    Ok(SignalMask(ignored.map(|(signal, _)| SignalMask::bit(signal)).sum()))
}
