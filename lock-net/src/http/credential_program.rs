//! Runs a program that prints credentials, such as a kubeconfig's plugin. The program may wait for the user to sign in.
use std::future::pending;
use std::io::{self, IsTerminal};
use std::process::{Command, Stdio};
use std::sync::Mutex;
use std::time::Duration;

use lock_core::internal::lock;
use lock_core::{Error, ErrorKind, Result};
use serde_json::Value;
use tokio::io::AsyncReadExt;
use tokio::process::{Child, ChildStdout};
use tokio::time::{Instant, timeout};

use crate::error::io_error;

/// The timeout for a client's first run of a program, during which the user may have to sign in with a device code.
/// Such a code is usually valid for this long.
const FIRST_TIMEOUT: Duration = Duration::from_secs(10 * 60);

/// The timeout for each later run. It is shorter, because a run that hangs has to be replaced before the current
/// credentials expire.
const LATER_TIMEOUT: Duration = Duration::from_secs(2 * 60);

const MAX_OUTPUT_MIB: usize = 1;

/// Runs the credential programs of one client, one at a time.
#[derive(Debug, Default)]
pub struct Programs(Mutex<Option<LastRun>>);

#[derive(Debug)]
struct LastRun {
    name: String,
    ended: Option<Instant>,
}

impl Programs {
    /// Returns whether the next program can read from the terminal. Only a client's first program can, because the
    /// terminal may later belong to a command that runs under a lock.
    pub fn has_terminal(&self) -> bool {
        lock(&self.0).is_none() && io::stdin().is_terminal()
    }

    /// Runs `command`, and returns the JSON that its output starts with, or null if there is none.
    ///
    /// The command's standard error is not captured, but goes to the standard error of this process. That output may
    /// contain a prompt that the user has to see, or a secret that must not appear in an error message.
    ///
    /// # Errors
    ///
    /// `InvalidConfig` if the command cannot start, `Denied` if it fails or prints too much, and `Unavailable` if it
    /// takes too long.
    pub async fn run(&self, name: &str, command: Command, wants_terminal: bool) -> Result<Value> {
        let input = if wants_terminal && self.has_terminal() { Stdio::inherit() } else { Stdio::null() };
        let mut command = tokio::process::Command::from(command);
        command.stdin(input).stdout(Stdio::piped()).kill_on_drop(true);
        let child = command
            .spawn()
            .map_err(|error| Error::new(ErrorKind::InvalidConfig, format!("cannot run {name}: {error}")))?;

        let previous = lock(&self.0).replace(LastRun { name: name.to_owned(), ended: None });
        let limit = if previous.is_none() { FIRST_TIMEOUT } else { LATER_TIMEOUT };
        let result = timeout(limit, read_json(name, child)).await;
        *lock(&self.0) = Some(LastRun { name: name.to_owned(), ended: Some(Instant::now()) });
        result.unwrap_or_else(|_| {
            Err(Error::new(ErrorKind::Unavailable, format!("{name} did not finish within {limit:?}")))
        })
    }

    /// Returns the name of the latest program, if that program is still running or has ended after `time`.
    pub(super) fn active_since(&self, time: Instant) -> Option<String> {
        let last = lock(&self.0);
        let last = last.as_ref()?;
        let was_active = last.ended.is_none_or(|ended| ended > time);
        if was_active { Some(last.name.clone()) } else { None }
    }
}

async fn read_json(name: &str, mut child: Child) -> Result<Value> {
    let mut output = Output { name, pipe: child.stdout.take().expect("it is piped"), bytes: Vec::new() };
    // The end of the pipe may never come, because a browser or an agent that the program has started can keep the pipe
    // open. So this waits only for complete JSON, and then for the program's exit.
    let json = output.json().await?;
    let status = tokio::select! {
        biased;
        status = child.wait() => status,
        // The program would never exit if it were blocked on a full pipe.
        error = output.drain() => return Err(error),
    };
    // `wait` fails if this process ignores SIGCHLD, or if it runs as process 1 and reaps all children. The exit status
    // is then unknown, and the output is used as after a success.
    match status {
        Ok(status) if !status.success() => Err(Error::new(ErrorKind::Denied, format!("{name} failed ({status})"))),
        _ => Ok(json),
    }
}

/// The standard output of the program `name`.
struct Output<'a> {
    name: &'a str,
    pipe: ChildStdout,
    bytes: Vec<u8>,
}

impl Output<'_> {
    /// Reads until the output starts with a complete JSON value. Returns null if the pipe ends first.
    async fn json(&mut self) -> Result<Value> {
        while self.read_more().await? {
            if let Some(Ok(json)) = serde_json::Deserializer::from_slice(&self.bytes).into_iter().next() {
                return Ok(json);
            }
        }
        Ok(Value::Null)
    }

    /// Reads the rest of the output. Resolves only if that fails.
    async fn drain(&mut self) -> Error {
        loop {
            match self.read_more().await {
                Ok(true) => {}
                Ok(false) => return pending().await,
                Err(error) => return error,
            }
        }
    }

    /// Returns `false` at the end of the pipe.
    async fn read_more(&mut self) -> Result<bool> {
        let bytes_read = self.pipe.read_buf(&mut self.bytes).await.map_err(io_error)?;
        if self.bytes.len() > MAX_OUTPUT_MIB << 20 {
            let message = format!(
                "{} printed too much: the limit is {MAX_OUTPUT_MIB} MiB; make it log to standard error",
                self.name
            );
            return Err(Error::new(ErrorKind::Denied, message));
        }
        Ok(bytes_read > 0)
    }
}
