//! The process that ends a command in time, whatever becomes of lockctl.

pub(crate) mod descendants;
pub(crate) mod handle;
pub(crate) mod init;
pub(crate) mod messages;
pub(crate) mod process_tree;
pub(crate) mod termination;

use std::io::{self, BufRead, Cursor, IoSliceMut};
use std::mem::MaybeUninit;
use std::os::fd::{AsFd, OwnedFd};
use std::os::unix::net::UnixStream;
use std::pin::pin;
use std::sync::Arc;

use lock_core::{BootTime, Clock};
use rustix::io::{FdFlags, fcntl_setfd};
use rustix::net::{RecvAncillaryBuffer, RecvAncillaryMessage, RecvFlags, recvmsg};
use rustix::process::Signal;
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader, Chain, Lines};
use tokio::net::unix::{OwnedReadHalf, OwnedWriteHalf};
use tokio::runtime::Builder;
use tokio::signal::unix::{self, SignalKind, signal};

use crate::run::signals::unignored;
use crate::watchdog::descendants::Process;
use crate::watchdog::messages::{FILES, FromWatchdog, Job, ToWatchdog};
use crate::watchdog::process_tree::{POLL, ProcessTree, adopt_orphans};
use crate::watchdog::termination::{ORPHAN_GRACE, REST_GRACE, Step, Termination};

/// As many files as the kernel hands over at once.
const MOST_FILES: usize = 253;

/// Signals that would end or stop a watchdog. It has to live until the command's process tree is gone.
const SURVIVED: [Signal; 7] =
    [Signal::HUP, Signal::INT, Signal::QUIT, Signal::TERM, Signal::USR1, Signal::USR2, Signal::TSTP];

/// The watchdog of one command. It says nothing on the standard streams: they are the command's.
///
/// Until the command runs it needs no runtime, which would take time to start.
///
/// # Errors
///
/// When it was not started by lockctl, or something that always works did not. lockctl notices that it has ended, and kills
/// the command.
pub(crate) fn watch_over() -> io::Result<()> {
    // `pkill -9 lockctl` must not hit both, or nobody would end the command.
    rustix::thread::set_name(c"lock-watchdog")?;
    adopt_orphans()?;
    // If they were ignored or blocked, they would be in the command too.
    for signal in unignored(&SURVIVED)? {
        signal_hook::flag::register(signal.as_raw(), Arc::default())?;
    }
    // If this signal were ignored, the kernel would forget how children ended. They are all asked for their status
    // anyway.
    signal_hook::flag::register(Signal::CHILD.as_raw(), Arc::default())?;
    let lockctl = UnixStream::from(io::stdin().as_fd().try_clone_to_owned()?);
    let Some((input, _life_files)) = receive_files(&lockctl)? else { return Ok(()) };
    let mut orders = io::BufReader::new(lockctl);
    let Some(job) = next(&mut orders).and_then(|line| Job::from_line(&line)) else { return Ok(()) };
    let until = next(&mut orders).and_then(|line| ToWatchdog::from_line(&line));
    let Some(ToWatchdog::Until { deadline, ttl }) = until else { return Ok(()) };
    let (clock, termination) = (Clock::system(), Termination::before(deadline, ttl));
    let tree = if termination.at <= clock.now() {
        Err(FromWatchdog::CutShort)
    } else {
        ProcessTree::start(&job, input)
            .map_err(|error| FromWatchdog::NotStarted(error.raw_os_error().unwrap_or_default()))
    };
    let runtime = Builder::new_current_thread().enable_all().build()?;
    runtime.block_on(async {
        // What has been read already comes first.
        let read = Cursor::new(orders.buffer().to_vec());
        let lockctl = orders.into_inner();
        lockctl.set_nonblocking(true)?;
        let (rest, reports) = tokio::net::UnixStream::from_std(lockctl)?.into_split();
        let orders = Orders { lines: Some(BufReader::new(read.chain(rest)).lines()) };
        let mut watchdog = WatchdogProcess { clock, orders, reports };
        match tree {
            Ok(tree) => watchdog.watch(tree, termination, signal(SignalKind::child())?).await,
            Err(report) => watchdog.report(report).await,
        }
        Ok(())
    })
}

/// Receives the files that the command has to inherit: the standard input, and the files that keep a lock held while
/// anybody has them open. `None` if lockctl is gone or does not need this process.
fn receive_files(lockctl: &UnixStream) -> io::Result<Option<(OwnedFd, Vec<OwnedFd>)>> {
    let mut space = [MaybeUninit::uninit(); rustix::cmsg_space!(ScmRights(MOST_FILES))];
    let (mut mark, mut message) = ([0; FILES.len()], RecvAncillaryBuffer::new(&mut space));
    recvmsg(lockctl, &mut [IoSliceMut::new(&mut mark)], &mut message, RecvFlags::empty())?;
    let mut files = Vec::new();
    for part in message.drain() {
        if let RecvAncillaryMessage::ScmRights(received) = part {
            files.extend(received);
        }
    }
    let mut files = files.into_iter();
    let Some(input) = files.next() else { return Ok(None) };
    // It becomes the command's standard input, and must not be inherited a second time. The other files are inherited.
    fcntl_setfd(&input, FdFlags::CLOEXEC)?;
    Ok(Some((input, files.collect())))
}

/// The next line, before there is a runtime.
fn next(orders: &mut io::BufReader<UnixStream>) -> Option<String> {
    orders.lines().next()?.ok()
}

struct WatchdogProcess {
    clock: Clock,
    orders: Orders,
    reports: OwnedWriteHalf,
}

impl WatchdogProcess {
    /// Watches over the command until its tree is gone.
    async fn watch(&mut self, mut tree: ProcessTree, mut termination: Termination, mut news: unix::Signal) {
        self.report(FromWatchdog::Started(tree.group())).await;
        let clock = self.clock.clone();
        let mut jumps = pin!(clock.notice_jumps());
        loop {
            if let Some(signal) = tree.reap() {
                self.report(FromWatchdog::Stopped(signal)).await;
            }
            if let Some(ended) = tree.ended() {
                if tree.is_gone() {
                    return self.report(FromWatchdog::Ended(ended)).await;
                }
                termination.end_within(REST_GRACE, clock.now());
            }
            tokio::select! {
                // Orders come first: after a stop or a sleep of this machine, extensions may be waiting in the socket.
                biased;
                order = self.orders.next(), if self.orders.are_open() => match order {
                    Some(ToWatchdog::Until { deadline, ttl }) => termination.extend(deadline, ttl),
                    Some(ToWatchdog::Signal(signal)) => tree.hand_on(signal),
                    Some(ToWatchdog::Lost) => {
                        tree.has_no_lock();
                        termination.kill(clock.now());
                    }
                    None => {
                        tree.has_no_lock();
                        termination.end_within(ORPHAN_GRACE, clock.now());
                    }
                },
                () = has_come(termination.at, &clock) => {
                    match termination.step {
                        Step::Term => {
                            let has_ended = tree.ended().is_some();
                            if !has_ended {
                                tree.has_no_lock();
                                self.report(FromWatchdog::CutShort).await;
                            }
                            let reached = tree.terminate();
                            if has_ended && !reached.is_empty() {
                                self.report(FromWatchdog::EndsRest(named(&reached))).await;
                            }
                        }
                        Step::Kill => drop(tree.send(Signal::KILL)),
                        Step::GiveUp => {
                            // After a pause of this process, the time may be over before it has heard that the
                            // processes have ended.
                            tree.reap();
                            if !tree.is_gone() {
                                return self.report(FromWatchdog::Left).await;
                            }
                        }
                    }
                    termination.advance(clock.now());
                }
                _ = news.recv() => {}
                // The remaining processes may be children of another one, and only that one is told when they end.
                () = tokio::time::sleep(POLL), if tree.ended().is_some() => {
                    if termination.step == Step::GiveUp {
                        // A process may have been starting while the others were killed.
                        tree.send(Signal::KILL);
                    }
                }
                () = &mut jumps => {}
            }
        }
    }

    async fn report(&mut self, report: FromWatchdog) {
        // This fails if lockctl is gone, which the end of the orders shows.
        let _ = self.reports.write_all(report.to_line().as_bytes()).await;
    }
}

/// The first of these processes, and how many more there are: in one short line, since lockctl may be too busy to read it.
fn named(processes: &[Process]) -> String {
    const NAMED: usize = 5;
    let first: Vec<_> = processes.iter().take(NAMED).map(ToString::to_string).collect();
    let more = processes.len() - first.len();
    first.join(", ") + &if more == 0 { String::new() } else { format!(" and {more} more") }
}

/// Waits for `moment`, and then until the runtime has checked the socket. After a stop, timers fire before messages
/// that came meanwhile are read.
async fn has_come(moment: BootTime, clock: &Clock) {
    clock.sleep_until(moment).await;
    tokio::task::yield_now().await;
}

/// What was read before there was a runtime, and then what comes through the socket.
type OrderLines = Lines<BufReader<Chain<Cursor<Vec<u8>>, OwnedReadHalf>>>;

/// The messages from lockctl. When they end, lockctl is gone: nobody else has the other end of the socket.
struct Orders {
    lines: Option<OrderLines>,
}

impl Orders {
    fn are_open(&self) -> bool {
        self.lines.is_some()
    }

    /// The next order; None at the end. Cancel safe, as reading lines is.
    async fn next(&mut self) -> Option<ToWatchdog> {
        let line = self.lines.as_mut()?.next_line().await.ok().flatten();
        let order = line.and_then(|line| ToWatchdog::from_line(&line));
        if order.is_none() {
            self.lines = None;
        }
        order
    }
}
