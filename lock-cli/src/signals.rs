use std::future::poll_fn;
use std::io;
use std::sync::LazyLock;
use std::task::Poll;

use nix::sys::signal::SigSet;
use rustix::process::Signal;
use tokio::signal::unix::{self, SignalKind};

use crate::platform::ignored_signals;
use crate::process::SignalMask;

/// The signals that lockctl passes on to the command. SIGCONT is the only one that does not end lockctl while there is
/// no command yet.
pub(crate) const HANDED_ON: [Signal; 7] =
    [Signal::HUP, Signal::INT, Signal::QUIT, Signal::TERM, Signal::USR1, Signal::USR2, Signal::CONT];

/// Catches signals that arrive at this process.
///
/// They are not simply ignored, since programs that are started would inherit that. Signals that were ignored when this
/// process started stay ignored, here and in the command: `nohup lockctl run` means the command. Blocked ones
/// are unblocked here, and stay blocked in the command, since the watchdog was started before.
#[derive(Debug)]
pub(crate) struct Signals {
    caught: Vec<(Signal, unix::Signal)>,
}

impl Signals {
    /// Catches `signals` from now on, even when this value is gone.
    pub(crate) fn catch(signals: &[Signal]) -> io::Result<Self> {
        let caught =
            unignored(signals)?.map(|signal| Ok((signal, unix::signal(SignalKind::from_raw(signal.as_raw()))?)));
        let caught = caught.collect::<io::Result<_>>()?;
        unblock(signals.iter().copied())?;
        Ok(Self { caught })
    }

    /// Catches one more.
    pub(crate) fn catch_too(&mut self, signal: Signal) -> io::Result<()> {
        self.caught.extend(Self::catch(&[signal])?.caught);
        Ok(())
    }

    /// The next signal that means the end. Cancel safe, as [`next`](Self::next) is.
    pub(crate) async fn next_ending(&mut self) -> Signal {
        loop {
            let signal = self.next().await;
            if signal != Signal::CONT {
                return signal;
            }
        }
    }

    /// The next signal.
    ///
    /// Cancel safe: a signal is not taken before it is returned.
    pub(crate) async fn next(&mut self) -> Signal {
        poll_fn(|cx| {
            let arrived = self.caught.iter_mut().find_map(|(signal, arrivals)| {
                matches!(arrivals.poll_recv(cx), Poll::Ready(Some(()))).then_some(*signal)
            });
            arrived.map_or(Poll::Pending, Poll::Ready)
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

/// Returns those of the signals that this process did not ignore when it was started.
pub(crate) fn unignored(signals: &[Signal]) -> io::Result<impl Iterator<Item = Signal>> {
    static AT_START: LazyLock<io::Result<SignalMask>> = LazyLock::new(ignored_signals);
    let ignored = *AT_START.as_ref().map_err(|error| io::Error::new(error.kind(), error.to_string()))?;
    Ok(signals.iter().copied().filter(move |signal| !ignored.contains(*signal)))
}
