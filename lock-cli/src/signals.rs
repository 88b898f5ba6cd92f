//! Catches the signals that lockctl forwards to its command.
use std::future::poll_fn;
use std::io;
use std::sync::LazyLock;
use std::task::Poll;

use nix::sys::signal::SigSet;
use rustix::process::Signal;
use tokio::signal::unix::{self, SignalKind};

use crate::platform::ignored_signals;
use crate::process::SignalMask;

/// The signals that lockctl forwards to the command. Before the command starts, all but SIGCONT terminate lockctl.
pub(crate) const FORWARDED_SIGNALS: [Signal; 7] =
    [Signal::HUP, Signal::INT, Signal::QUIT, Signal::TERM, Signal::USR1, Signal::USR2, Signal::CONT];

/// Catches signals that arrive at this process.
///
/// The signals are caught rather than ignored, since child processes would inherit an ignored signal.
///
/// A signal that was already ignored when this process started stays ignored, both here and in the command, because
/// `nohup lockctl run` is meant to protect the command.
///
/// A signal that was blocked is unblocked in this process. It stays blocked in the command, which inherits its signal
/// mask from the watchdog, and the watchdog was started before the unblocking.
#[derive(Debug)]
pub(crate) struct Signals {
    caught: Vec<(Signal, unix::Signal)>,
}

impl Signals {
    /// Catches `signals` from now on, even after this value is dropped.
    pub(crate) fn catch(signals: &[Signal]) -> io::Result<Self> {
        let mut caught = Vec::new();
        for signal in unignored(signals)? {
            caught.push((signal, unix::signal(SignalKind::from_raw(signal.as_raw()))?));
        }
        unblock(signals.iter().copied())?;
        Ok(Self { caught })
    }

    /// Catches one more signal.
    pub(crate) fn also_catch(&mut self, signal: Signal) -> io::Result<()> {
        self.caught.extend(Self::catch(&[signal])?.caught);
        Ok(())
    }

    /// Waits for a signal that terminates lockctl. Cancel safe, as [`next`](Self::next) is.
    pub(crate) async fn next_terminating(&mut self) -> Signal {
        loop {
            let signal = self.next().await;
            if signal != Signal::CONT {
                return signal;
            }
        }
    }

    /// Waits for the next signal.
    ///
    /// Cancel safe: a signal is not consumed before it is returned.
    pub(crate) async fn next(&mut self) -> Signal {
        poll_fn(|cx| {
            for (signal, arrivals) in &mut self.caught {
                if let Poll::Ready(Some(())) = arrivals.poll_recv(cx) {
                    return Poll::Ready(*signal);
                }
            }
            Poll::Pending
        })
        .await
    }
}

/// Unblocks signals in this thread. A parent may have left them blocked.
pub(crate) fn unblock(signals: impl IntoIterator<Item = Signal>) -> io::Result<()> {
    let set: nix::Result<SigSet> =
        signals.into_iter().map(|signal| nix::sys::signal::Signal::try_from(signal.as_raw())).collect();
    Ok(set?.thread_unblock()?)
}

/// Filters out the `signals` that were ignored when this process started.
pub(crate) fn unignored(signals: &[Signal]) -> io::Result<impl Iterator<Item = Signal>> {
    static AT_START: LazyLock<io::Result<SignalMask>> = LazyLock::new(ignored_signals);
    let ignored = *AT_START.as_ref().map_err(|error| io::Error::new(error.kind(), error.to_string()))?;
    Ok(signals.iter().copied().filter(move |signal| !ignored.contains(*signal)))
}
