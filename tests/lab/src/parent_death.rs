//! Child processes that the kernel kills when this process exits.
use std::io;
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::sync::{LazyLock, mpsc};
use std::thread;

use crate::{Program, ServerError};

/// Requests the parent-death signal. It is part of util-linux, which is always installed on Debian.
const SETPRIV: Program = Program { name: "setpriv", package: "util-linux" };

/// A shell script that runs the program only if the shell's parent is still this process, whose ID is `$0`.
///
/// The check closes a race: if this process exited before `setpriv` requested the parent-death signal, the signal would
/// never arrive.
const IF_PARENT_LIVES: &str = r#"[ "$PPID" = "$0" ] && exec "$@""#;

/// Returns a command that runs `program` as a child process. The kernel kills the child when this process exits for any
/// reason. The wrappers use `exec`, so the program keeps the child's process ID. Start the command with [`spawn`].
pub(crate) fn command(program: &Path) -> Result<Command, ServerError> {
    let mut command = Command::new(SETPRIV.find()?);
    command.args(["--pdeathsig", "KILL", "--", "sh", "-c", IF_PARENT_LIVES]);
    command.arg(std::process::id().to_string()).arg(program).stdin(Stdio::null());
    Ok(command)
}

/// Starts a command from a thread that lives as long as this process.
///
/// The kernel sends the parent-death signal when the *thread* that started the child exits (see `PR_SET_PDEATHSIG` in
/// prctl(2)). A test's own thread is unsuitable, because a server may have to outlive that thread.
pub(crate) fn spawn(command: Command) -> io::Result<Child> {
    static SPAWNER: LazyLock<mpsc::Sender<SpawnRequest>> = LazyLock::new(start_spawner_thread);

    let (respond_to, response) = mpsc::channel();
    SPAWNER.send(SpawnRequest { command, respond_to }).expect("the spawner thread never exits");
    response.recv().expect("the spawner thread responds to every request")
}

struct SpawnRequest {
    command: Command,
    respond_to: mpsc::Sender<io::Result<Child>>,
}

fn start_spawner_thread() -> mpsc::Sender<SpawnRequest> {
    let (sender, requests) = mpsc::channel();
    let serve = move || {
        for SpawnRequest { mut command, respond_to } in requests {
            let _ = respond_to.send(command.spawn());
        }
    };
    thread::Builder::new().name("lock-lab starter".to_owned()).spawn(serve).expect("failed to spawn a thread");
    sender
}
