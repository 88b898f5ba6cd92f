//! What a child process reports to the trial.
use std::io::Write;
use std::net::SocketAddr;

use serde::{Deserialize, Serialize};

use crate::trial_log::Line;

/// What a process says, in a line on its standard output.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum Said {
    /// Where the resource is.
    Listens(SocketAddr),
    /// Something happened.
    Told(Line),
    /// The order with this number is done, or could not be.
    Done(u64, Option<String>),
}

/// It has to be in the pipe, where it outlives this process, before anything else happens.
pub(crate) fn say(said: &Said) {
    let line = serde_json::to_string(said).expect("what is said is plain data") + "\n";
    let mut output = std::io::stdout().lock();
    if output.write_all(line.as_bytes()).and_then(|()| output.flush()).is_err() {
        // Nobody listens any more.
        std::process::exit(1);
    }
}
