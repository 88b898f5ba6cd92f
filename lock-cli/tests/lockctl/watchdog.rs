//! The watchdog alone. It gets its orders through its socket, as from lockctl.

use std::fs::File;
use std::io::{IoSlice, Write};
use std::mem::MaybeUninit;
use std::net::Shutdown;
use std::os::fd::{AsFd, OwnedFd};
use std::os::unix::net::{UnixDatagram, UnixStream};
use std::time::Duration;

use lock_core::{BootTime, Clock};
use rustix::net::{SendAncillaryBuffer, SendAncillaryMessage, SendFlags, sendmsg};
use rustix::process::{Pid, Signal, kill_process_group, test_kill_process_group};
use tokio::io::{AsyncBufReadExt, BufReader, Lines};
use tokio::process::Child;

use crate::support::processes::Stopped;
use crate::support::{
    Output, STAY, TEST_TIMEOUT, descendants, is_alive, leads_a_session, lockctl, pid, send, until, within,
};

/// A command that ignores SIGTERM and has a child that does so too.
const STUBBORN: &str = "trap '' TERM; sleep 1000 & echo $$ $!; wait";

struct Watchdog {
    process: Child,
    output: Output,
    orders: Option<UnixStream>,
    deadlines: UnixDatagram,
    reports: Lines<BufReader<tokio::net::UnixStream>>,
}

impl Watchdog {
    fn of(command: &[&str]) -> Self {
        let (orders, theirs) = UnixStream::pair().unwrap();
        let mut process =
            lockctl().arg0("lock-watchdog").stdin(OwnedFd::from(theirs)).process_group(0).spawn().unwrap();
        // The first byte comes with the command's standard input, and the queue of deadlines.
        let (deadlines, queue) = UnixDatagram::pair().unwrap();
        let mut space = [MaybeUninit::uninit(); rustix::cmsg_space!(ScmRights(2))];
        let mut message = SendAncillaryBuffer::new(&mut space);
        let input = File::open("/dev/null").unwrap();
        let files = [input.as_fd(), queue.as_fd()];
        assert!(message.push(SendAncillaryMessage::ScmRights(&files)));
        sendmsg(&orders, &[IoSlice::new(b"\n")], &mut message, SendFlags::empty()).unwrap();
        let reports = orders.try_clone().unwrap();
        reports.set_nonblocking(true).unwrap();
        let reports = tokio::net::UnixStream::from_std(reports).unwrap();
        let mut watchdog = Self {
            output: Output::of(&mut process),
            process,
            orders: Some(orders),
            deadlines,
            reports: BufReader::new(reports).lines(),
        };
        let words = command.iter().map(|word| word.bytes().map(|byte| format!("%{byte:02x}")).collect::<String>());
        watchdog.send_order(&format!("run 0 1024 -- {}", words.collect::<Vec<_>>().join(" ")));
        watchdog
    }

    /// A watchdog of a shell script, with a lease that ends `left` from now.
    fn of_script(script: &str, left: Duration, ttl: Duration) -> Self {
        let mut watchdog = Self::of(&["sh", "-c", script]);
        watchdog.set_deadline(now() + left, ttl);
        watchdog
    }

    fn send_order(&mut self, order: &str) {
        writeln!(self.orders.as_mut().unwrap(), "{order}").unwrap();
    }

    fn set_deadline(&mut self, deadline: BootTime, ttl: Duration) {
        self.send_order(&deadline_message(deadline, ttl));
    }

    fn extend(&self, deadline: BootTime, ttl: Duration) {
        self.deadlines.send(format!("{}\n", deadline_message(deadline, ttl)).as_bytes()).unwrap();
    }

    fn close_orders(&mut self) {
        if let Some(orders) = self.orders.take() {
            let _ = orders.shutdown(Shutdown::Write);
        }
    }

    async fn report(&mut self) -> String {
        within(TEST_TIMEOUT, self.reports.next_line()).await.unwrap().expect("one more report")
    }

    async fn started(&mut self) -> Pid {
        let report = self.report().await;
        let group = report.strip_prefix("started ").unwrap_or_else(|| panic!("{report}"));
        Pid::from_raw(group.parse().unwrap()).unwrap()
    }

    async fn ends(mut self) {
        assert!(within(TEST_TIMEOUT, self.process.wait()).await.unwrap().success());
    }
}

/// The end of the orders ends the command, and then the watchdog. If the watchdog were killed, the command would go on.
impl Drop for Watchdog {
    fn drop(&mut self) {
        self.close_orders();
        for _ in 0..500 {
            if !matches!(self.process.try_wait(), Ok(None)) {
                return;
            }
            std::thread::park_timeout(Duration::from_millis(10));
        }
    }
}

fn deadline_message(deadline: BootTime, ttl: Duration) -> String {
    format!("until {} {}", deadline.since_boot().as_nanos(), ttl.as_nanos())
}

fn now() -> BootTime {
    Clock::system().now()
}

const HOUR: Duration = Duration::from_secs(3600);

#[tokio::test]
async fn a_command_leads_a_group_of_its_own_and_its_status_is_reported() {
    let mut watchdog = Watchdog::of_script("cut -d' ' -f5 /proc/$$/stat; exit 7", HOUR, HOUR);
    let group = watchdog.started().await;
    assert_eq!(watchdog.output.pids().await, [group]);
    assert_eq!(watchdog.report().await, "exited 7");
    watchdog.ends().await;
}

#[tokio::test]
async fn a_command_that_a_signal_ended_is_reported_by_its_number() {
    for signal in ["15", "34"] {
        let mut watchdog = Watchdog::of_script(&format!("kill -{signal} $$"), HOUR, HOUR);
        watchdog.started().await;
        assert_eq!(watchdog.report().await, format!("killed {signal}"));
    }
}

#[tokio::test]
async fn what_can_not_be_started_is_reported_with_the_reason() {
    for (program, report) in [("/nowhere/to/be/found", "not-started 2"), ("/etc/passwd", "not-started 13")] {
        let mut watchdog = Watchdog::of(&[program]);
        watchdog.set_deadline(now() + HOUR, HOUR);
        assert_eq!(watchdog.report().await, report);
        watchdog.ends().await;
    }
}

#[tokio::test]
async fn nothing_is_started_when_the_deadline_is_near() {
    let mut watchdog = Watchdog::of_script("echo started", Duration::from_secs(1), Duration::from_secs(10));
    assert_eq!(watchdog.report().await, "cut-short");
    watchdog.ends().await;
}

#[tokio::test]
async fn the_whole_group_is_gone_when_the_deadline_comes() {
    let deadline = now() + Duration::from_secs(3);
    let mut watchdog = Watchdog::of(&["sh", "-c", STUBBORN]);
    watchdog.set_deadline(deadline, Duration::from_secs(10));
    watchdog.started().await;
    let members = watchdog.output.pids().await;
    assert_eq!(watchdog.report().await, "cut-short");
    assert_eq!(watchdog.report().await, "killed 9");
    assert!(!members.into_iter().any(is_alive));
    assert!(now() < deadline);
    watchdog.ends().await;
}

#[tokio::test]
async fn a_command_gets_sigterm_before_it_is_killed() {
    let left = Duration::from_secs(3);
    let mut watchdog = Watchdog::of_script("trap 'exit 3' TERM; sleep 1000 & wait", left, Duration::from_secs(10));
    watchdog.started().await;
    assert_eq!(watchdog.report().await, "cut-short");
    assert_eq!(watchdog.report().await, "exited 3");
}

#[tokio::test]
async fn each_process_gets_one_signal_whatever_its_group() {
    let [outer, inner] = ["outer", "inner"].map(|name| format!("trap 'echo {name}' TERM; {STAY}"));
    let mut watchdog =
        Watchdog::of(&["bash", "-c", r#"set -m; sh -c "$1" & set +m; eval "$2""#, "bash", &inner, &outer]);
    watchdog.set_deadline(now() + HOUR, HOUR);
    watchdog.started().await;
    for _ in 0..2 {
        assert_eq!(watchdog.output.line().await, "ready");
    }
    // With this deadline, SIGTERM is due now, and SIGKILL in four seconds.
    watchdog.extend(now() + Duration::from_secs(5), HOUR);
    let mut signalled = [watchdog.output.line().await, watchdog.output.line().await];
    signalled.sort();
    assert_eq!(signalled, ["inner", "outer"]);
    tokio::time::sleep(Duration::from_millis(300)).await;
    watchdog.send_order("lost");
    assert_eq!(watchdog.output.rest().await, [""; 0]);
}

#[tokio::test]
async fn an_extension_keeps_the_command_running() {
    let start = now();
    let mut watchdog = Watchdog::of_script("sleep 1.5", Duration::from_secs(3), Duration::from_secs(10));
    watchdog.extend(start + HOUR, Duration::from_secs(10));
    watchdog.started().await;
    assert_eq!(watchdog.report().await, "exited 0");
    assert!(now() > start + Duration::from_secs(1), "without the extension it would have got SIGTERM");
}

#[tokio::test]
async fn the_whole_group_is_gone_within_a_second_when_lockctl_is() {
    let mut watchdog = Watchdog::of_script(STUBBORN, HOUR, HOUR);
    watchdog.started().await;
    let members = watchdog.output.pids().await;
    watchdog.close_orders();
    assert!(until(|| !members.iter().copied().any(is_alive)).await < Duration::from_secs(1));
    watchdog.ends().await;
}

#[tokio::test]
async fn a_lost_lock_is_the_end_at_once() {
    let mut watchdog = Watchdog::of_script(STUBBORN, HOUR, HOUR);
    watchdog.started().await;
    let members = watchdog.output.pids().await;
    watchdog.send_order("lost");
    assert_eq!([watchdog.report().await, watchdog.report().await], ["cut-short", "killed 9"]);
    assert!(!members.into_iter().any(is_alive));
}

#[tokio::test]
async fn what_the_command_leaves_in_its_group_is_ended_before_its_end_is_reported() {
    // A process has the shell's name until it runs its program.
    let script = "(trap '' TERM; exec sleep 1000) & first=$!; sleep 1000 & \
                  until grep -q sleep /proc/$first/comm && grep -q sleep /proc/$!/comm; do :; done; echo $$ $!";
    let mut watchdog = Watchdog::of_script(script, HOUR, HOUR);
    let group = watchdog.started().await;
    let members = watchdog.output.pids().await;
    assert_eq!(watchdog.report().await, "lingering");
    let ends = watchdog.report().await;
    assert!(ends.starts_with("ends-rest sleep (process "), "{ends}");
    assert_eq!(watchdog.report().await, "exited 0");
    assert!(!members.into_iter().any(is_alive));
    assert!(test_kill_process_group(group).is_err(), "no zombie is left either");
    watchdog.ends().await;
}

/// A script that starts a daemon, and processes in separate groups. Then it waits, and exits on SIGUSR1.
const WITH_DAEMON: &str =
    "setsid sleep 60 & set -m; sleep 1000 & timeout 1000 sleep 1000 & trap 'exit 3' USR1; echo ready; wait";

/// Returns the daemon that `WITH_DAEMON` has started, and its other descendants.
async fn with_daemon(watchdog: &mut Watchdog) -> (Pid, Vec<Pid>) {
    let group = watchdog.started().await;
    assert_eq!(watchdog.output.line().await, "ready");
    let has_left = |pid: &Pid| leads_a_session(*pid);
    until(|| descendants(group).len() == 4 && descendants(group).iter().any(has_left)).await;
    let (daemon, rest): (Vec<_>, Vec<_>) = descendants(group).into_iter().partition(has_left);
    (daemon[0], rest)
}

#[tokio::test]
async fn a_command_that_ends_by_itself_leaves_only_what_has_left_the_session() {
    let mut watchdog = Watchdog::of_script(WITH_DAEMON, HOUR, HOUR);
    let (daemon, rest) = with_daemon(&mut watchdog).await;
    watchdog.send_order(&format!("signal {}", Signal::USR1.as_raw()));
    assert_eq!(watchdog.report().await, "lingering");
    let ends = watchdog.report().await;
    assert!(ends.starts_with("ends-rest ") && ends.contains("timeout (process "), "{ends}");
    assert_eq!(watchdog.report().await, "exited 3");
    assert!(!rest.into_iter().any(is_alive));
    assert!(is_alive(daemon));
    send(Signal::KILL, daemon);
    watchdog.ends().await;
}

#[tokio::test]
async fn a_loss_terminates_every_process_whatever_its_session() {
    for loss in ["lost", "the end of lockctl", "no extension"] {
        let mut watchdog = Watchdog::of_script(WITH_DAEMON, HOUR, HOUR);
        let (daemon, rest) = with_daemon(&mut watchdog).await;
        match loss {
            "lost" => watchdog.send_order("lost"),
            "no extension" => watchdog.extend(now() + Duration::from_secs(1), HOUR),
            _ => watchdog.close_orders(),
        }
        until(|| !rest.iter().chain([&daemon]).copied().any(is_alive)).await;
        watchdog.ends().await;
    }
}

/// After a loss, lockctl kills the command's group itself.
#[tokio::test]
async fn a_loss_that_arrives_with_the_exit_of_the_command_spares_no_daemon() {
    let mut watchdog = Watchdog::of_script("setsid sh -c 'echo $$; exec sleep 60' & wait", HOUR, HOUR);
    let group = watchdog.started().await;
    let daemon = watchdog.output.pids().await[0];
    let stopped = Stopped::new(pid(&watchdog.process));
    watchdog.send_order("lost");
    kill_process_group(group, Signal::KILL).unwrap();
    until(|| !is_alive(group)).await;
    drop(stopped);
    watchdog.ends().await;
    assert!(!is_alive(daemon));
}

#[tokio::test]
async fn signals_are_for_the_command_and_not_for_the_watchdog() {
    let mut watchdog = Watchdog::of_script(&format!("trap 'echo usr1; exit 5' USR1; {STAY}"), HOUR, HOUR);
    watchdog.started().await;
    assert_eq!(watchdog.output.line().await, "ready");
    for signal in [Signal::HUP, Signal::INT, Signal::QUIT, Signal::TERM, Signal::USR1, Signal::USR2, Signal::TSTP] {
        send(signal, pid(&watchdog.process));
    }
    watchdog.send_order(&format!("signal {}", Signal::USR1.as_raw()));
    assert_eq!(watchdog.output.line().await, "usr1");
    // The command's child may have been too young to ignore the signal.
    let mut report = watchdog.report().await;
    while report == "lingering" || report.starts_with("ends-rest ") {
        report = watchdog.report().await;
    }
    assert_eq!(report, "exited 5");
}

#[tokio::test]
async fn that_a_command_was_suspended_is_reported_and_it_can_be_continued() {
    let mut watchdog = Watchdog::of_script(&format!("trap 'echo continued' CONT; {STAY}"), HOUR, HOUR);
    let group = watchdog.started().await;
    assert_eq!(watchdog.output.line().await, "ready");
    for _ in 0..3 {
        kill_process_group(group, Signal::TSTP).unwrap();
        assert_eq!(watchdog.report().await, format!("stopped {}", Signal::TSTP.as_raw()));
        watchdog.send_order(&format!("signal {}", Signal::CONT.as_raw()));
        assert_eq!(watchdog.output.line().await, "continued");
    }
}
