//! The command line of `lockctl run`. The doc comments of [`RunArgs`] are its help.
use std::env;
use std::ffi::OsString;
use std::path::PathBuf;
use std::time::Duration;

use clap::Args;
use lock_core::internal::parse_duration;
use lock_core::{Semaphore, Ticket};

use crate::exit::STATUSES;
use crate::service::ServiceArgs;

const RUN_EXAMPLES: &str = "\
From cron, skip if already running:  lockctl run -n -E 0 backup -- ./backup.sh
Wait up to 10 seconds:               lockctl run -w 10 backup -- ./backup.sh
A script that locks itself begins with:
  [ \"$LOCK_NAME\" = backup ] || exec lockctl run -n backup -- \"$0\" \"$@\"
Show the holder: lockctl inspect backup. Force-release: lockctl release --force";

/// Run a command while holding a lock
///
/// Acquires the lock NAME, runs COMMAND, and releases the lock when the command exits. The options -s, -x, -n, -w,
/// -E and -c work as in flock(1), except that on contention lockctl exits with status 75 where flock exits with 1. Pass
/// -E 1 to get flock's status.
///
/// The command's environment contains LOCK_NAME, LOCK_MODE, LOCK_OWNER and LOCK_TOKEN, the fencing token. It also
/// contains LOCK_URL or LOCK_CONFIG, including any password, so that a nested lockctl uses the same service. The
/// command inherits the standard streams. SIGHUP, SIGINT, SIGQUIT, SIGTERM, SIGUSR1 and SIGUSR2 are forwarded to its
/// process group.
///
/// A watchdog process terminates the command and all its descendants, in any session, in three cases. If the lock is
/// lost, it sends SIGKILL. If lockctl dies, it sends SIGTERM, and SIGKILL 400 ms later. If the lease is about to
/// expire, it sends SIGTERM when a fifth of the TTL remains (at most 5 s), and SIGKILL when a tenth remains (at most 1
/// s).
///
/// When the command exits, the lock stays held while processes that it leaves behind still run; see --linger. A process
/// that should outlive the command must start a new session (setsid), and then runs without the lock.
///
/// Ctrl-Z suspends the command as usual, and fg or bg resumes it. The lease is not extended in the meantime: a command
/// that is still suspended shortly before the lease expires is terminated as described above, and the lock becomes
/// available to other clients.
///
/// Locks are not re-entrant. If an enclosing `lockctl run` holds the same lock, lockctl fails immediately instead of
/// deadlocking. If both use -s, it makes a single attempt.
///
/// Without -v, a successful run prints nothing on standard error, except that on a terminal a long wait shows the
/// current holder, and that a takeover delay is always reported.
///
/// Limitations: no lease-based lock can guarantee that the command still holds the lock when it writes. Pass LOCK_TOKEN
/// to the protected resource, and have the resource reject older tokens. lockctl cannot terminate another user's
/// processes, so use `sudo lockctl run` rather than `lockctl run ... sudo`. Either lockctl or its watchdog can
/// terminate the command alone, but nothing does while both are stopped or killed with SIGKILL.
#[derive(Args, Debug)]
#[command(
    override_usage = "lockctl run [OPTIONS] NAME {[--] COMMAND... | -c 'LINE'}",
    // Without headings and blank lines, the help is as short as it can be.
    help_template = "{about}\n{usage-heading} {usage}\n{options}{after-help}",
    after_help = RUN_EXAMPLES,
    after_long_help = STATUSES
)]
pub(crate) struct RunArgs {
    /// Lock name
    #[arg(hide = true)]
    pub(crate) name: String,

    /// Command to run, and its arguments
    #[arg(required_unless_present = "line", trailing_var_arg = true, value_name = "COMMAND", hide = true)]
    command: Vec<OsString>,

    /// Share the lock with other readers
    ///
    /// Any number of commands can hold a lock with -s concurrently, and they exclude every command without it. Unlike
    /// with flock(1), a waiting writer blocks new readers. With --also, all locks are shared.
    #[arg(short, long, conflicts_with = "permits", overrides_with = "shared")]
    pub(crate) shared: bool,

    /// Fail immediately if held; also --nb, --no-wait
    #[arg(short, long, aliases = ["nb", "no-wait"], conflicts_with = "wait")]
    pub(crate) nonblock: bool,

    /// Maximum wait, as in 10 or 1m30s; also --timeout
    ///
    /// A plain number is in seconds. The wait includes connecting, so an unavailable service is retried. The first
    /// attempt always runs to completion. Defaults to the configuration's wait field, or to no limit.
    #[arg(short, long, alias = "timeout", value_name = "TIME", value_parser = parse_duration)]
    pub(crate) wait: Option<Duration>,

    /// Exit status on contention [default: 75]
    ///
    /// Applies if the lock is held with -n, or is still held when the wait times out. Use 1 to match flock(1). With 0,
    /// contention counts as success and no message is printed.
    #[arg(short = 'E', long, value_name = "N")]
    pub(crate) conflict_exit_code: Option<u8>,

    /// Run LINE with $SHELL, or /bin/sh if unset
    #[arg(short = 'c', long = "command", value_name = "LINE", conflicts_with = "command")]
    line: Option<OsString>,

    /// Print no messages
    #[arg(short, long)]
    pub(crate) quiet: bool,

    /// Report each step on standard error
    ///
    /// Reports the service, all warnings of the preflight checks, a wait, the fencing token, the command's exit status
    /// and the release. Of -q and this option, the last one counts.
    #[arg(short, long, overrides_with_all = ["quiet", "verbose"])]
    pub(crate) verbose: bool,

    /// Lease duration, auto-extended [default: 30s]
    ///
    /// The lease is extended while the command runs. If this host fails, the lock stays held until the lease expires.
    /// Overrides the configuration's ttl field.
    #[arg(long, value_name = "TIME", value_parser = parse_duration)]
    pub(crate) ttl: Option<Duration>,

    /// Wait out a holder that did not release
    ///
    /// If the previous holder crashed or lost the lock, the command starts only after this time, even with -n or -w.
    /// A clock jump or a force-release then cannot produce two concurrent holders, if all clients of the lock have a
    /// delay. It is also the maximum TTL, and excludes -s. Overrides the configuration's takeover_delay field, and 0
    /// disables it.
    #[arg(long, value_name = "TIME", value_parser = parse_duration)]
    pub(crate) takeover_delay: Option<Duration>,

    /// Wait for leftover processes
    ///
    /// Processes that the command leaves behind, such as a log filter, have this long to exit while the lock is still
    /// held. The rest get SIGTERM and are listed on standard error, and get SIGKILL after the same time again, or at
    /// least 1 s. After a forwarded SIGTERM, lockctl first waits without a limit for the command's process group.
    #[arg(long, value_name = "TIME", value_parser = parse_duration, default_value = "5s")]
    pub(crate) linger: Duration,

    /// Holder label, shown by inspect and list
    ///
    /// At most 256 bytes. It is shown together with the host name and process ID.
    #[arg(long, value_name = "TEXT")]
    pub(crate) label: Option<String>,

    /// Allow N holders; sets LOCK_SLOT to 0..N-1
    ///
    /// NAME is then a semaphore with 1 to 256 permits, which is unrelated to the lock NAME. Fencing tokens are
    /// comparable only within a slot. Show the holders with `lockctl inspect NAME`.
    #[arg(long, value_name = "N", value_parser = parse_permits, conflicts_with = "also")]
    pub(crate) permits: Option<usize>,

    /// Also hold this lock; can be repeated
    ///
    /// All locks are acquired within one wait, or none is, and their order on the command line cannot cause a deadlock.
    /// The loss of any of them terminates the command. LOCK_TOKENS has the fencing tokens of NAME and of each of these
    /// locks, in the order of the command line and separated by spaces.
    #[arg(long, value_name = "NAME")]
    pub(crate) also: Vec<String>,

    /// Run on one host per period, such as 1h
    ///
    /// Records the current period in the service, and skips the command if a run has already recorded it. A run that
    /// fails counts too. Periods are multiples of TIME since the Unix epoch, in UTC. A run that starts up to 15 s early
    /// (at most a quarter of TIME) counts for the coming period, whose start is in LOCK_PERIOD as Unix seconds. Use a
    /// TIME no longer than the shortest interval in the schedule, such as 12h for a daily job in local time.
    ///
    /// While the lock is held, lockctl waits until the period is recorded or ends, unless -n or -w limits the wait. A
    /// skipped run prints nothing and exits with 0, or with the status of -E. `lockctl inspect` shows the last period,
    /// and `lockctl reset` deletes its record.
    #[arg(long, value_name = "TIME", value_parser = parse_duration, conflicts_with_all = ["shared", "permits", "also"])]
    pub(crate) once_per: Option<Duration>,

    /// Name one of several jobs that share the lock
    ///
    /// With --once-per, each named job has its own record of the last period. Without a name, all jobs of a lock share
    /// one record, so each makes the others skip.
    #[arg(long, value_name = "JOB", requires = "once_per")]
    pub(crate) job: Option<String>,

    /// Record the period only if COMMAND exits with 0
    ///
    /// With --once-per, the other hosts wait for the outcome, and the next one retries after a failure or a crash. A
    /// crash just after a success also repeats the command, so it must be idempotent.
    #[arg(long, requires = "once_per")]
    pub(crate) record_on_success: bool,

    /// Run under the lock of `lockctl acquire`
    ///
    /// Waits until no other command uses the ticket. The command does not start if the lock has expired or was
    /// released. Afterwards the lock stays held for the ticket's time, even if the command has failed.
    #[arg(long, value_name = "TICKET", conflicts_with_all = ["shared", "permits", "also", "once_per"])]
    pub(crate) ticket: Option<Ticket>,

    /// Write Prometheus metrics to this file
    ///
    /// For node_exporter's textfile collector. The file is replaced atomically every 5 s and at the end, and counters
    /// continue from the previous run. Use one file for each lock name. A write error is reported, and does not stop
    /// the command.
    #[arg(long, value_name = "FILE")]
    pub(crate) metrics_file: Option<PathBuf>,

    #[command(flatten)]
    pub(crate) service: ServiceArgs,

    /// Acquire exclusively, the default; also -x
    ///
    /// Of -s and this option, the last one counts.
    #[arg(short = 'e', short_alias = 'x', long, overrides_with_all = ["shared", "exclusive"])]
    exclusive: bool,
}

impl RunArgs {
    /// Returns whether contention counts as success, as with `-E 0`.
    pub(crate) fn contention_is_success(&self) -> bool {
        self.conflict_exit_code == Some(0)
    }

    /// Returns the names of all locks, in the order of the command line.
    pub(crate) fn names(&self) -> impl Iterator<Item = &str> {
        std::iter::once(&self.name).chain(&self.also).map(String::as_str)
    }

    /// The program and its arguments.
    pub(crate) fn command(&self) -> Vec<OsString> {
        let Some(line) = &self.line else { return self.command.clone() };
        let shell = env::var_os("SHELL").filter(|shell| !shell.is_empty()).unwrap_or_else(|| "/bin/sh".into());
        vec![shell, "-c".into(), line.clone()]
    }
}

fn parse_permits(text: &str) -> Result<usize, String> {
    match text.parse() {
        Ok(permits @ 1..=Semaphore::MAX_PERMITS) => Ok(permits),
        _ => Err(format!("expected 1 to {}", Semaphore::MAX_PERMITS)),
    }
}
