//! Writes results to standard output.
use std::future::pending;
use std::io::{self, IsTerminal, Write};
use std::os::fd::AsFd;
use std::thread;

use lock_core::internal::is_invisible;
use rustix::event::{PollFd, PollFlags, poll};
use rustix::io::retry_on_intr;
use rustix::termios::tcgetwinsize;
use serde_json::Value;
use tokio::sync::oneshot;

use crate::exit::Failure;

/// Writes a result to standard output. It is not an error if the reader has closed it.
pub(crate) fn print(text: &str) -> Result<(), Failure> {
    print_unless_closed(text).map(drop)
}

/// Like [`print()`], but also returns whether the output still has a reader.
pub(crate) fn print_unless_closed(text: &str) -> Result<bool, Failure> {
    match io::stdout().write_all(text.as_bytes()).and_then(|()| io::stdout().flush()) {
        Ok(()) => Ok(true),
        Err(error) if error.kind() == io::ErrorKind::BrokenPipe => Ok(false),
        Err(error) => Err(Failure::system("cannot write to standard output", &error)),
    }
}

/// Resolves when standard output is a pipe that no process reads any more.
pub(crate) async fn output_closed() {
    let (sender, has_gone) = oneshot::channel();
    // No events are requested, so `poll` returns only on an error or a hangup. On macOS it never returns.
    let _ = thread::Builder::new().spawn(move || {
        let polled = retry_on_intr(|| poll(&mut [PollFd::new(&io::stdout(), PollFlags::empty())], None));
        if polled.is_ok() {
            let _ = sender.send(());
        }
    });
    if has_gone.await.is_err() {
        pending().await
    }
}

/// Writes a result as indented JSON.
pub(crate) fn print_json(value: &Value) -> Result<(), Failure> {
    print(&escape_json(&format!("{value:#}\n")))
}

/// Escapes the invisible characters in a JSON text, so that it is safe to print on a terminal.
///
/// serde_json escapes only C0 control characters, but terminals also act on C1 and bidirectional controls. These can
/// occur only within JSON strings, so escaping them does not change the value.
pub(crate) fn escape_json(json: &str) -> String {
    let mut text = String::new();
    for c in json.chars() {
        if c != '\n' && is_invisible(c) {
            text.extend(c.encode_utf16(&mut [0; 2]).iter().map(|unit| format!("\\u{unit:04x}")));
        } else {
            text.push(c);
        }
    }
    text
}

/// Returns the width of standard output, if that is a terminal.
pub(crate) fn terminal_width() -> Option<usize> {
    if io::stdout().is_terminal() { Some(width_of(io::stdout())) } else { None }
}

/// Returns the number of columns of a terminal, or 80 if it reports none.
pub(crate) fn width_of(terminal: impl AsFd) -> usize {
    match tcgetwinsize(terminal) {
        Ok(size) if size.ws_col > 0 => usize::from(size.ws_col),
        _ => 80,
    }
}
