use std::env;
use std::ffi::OsString;
use std::path::PathBuf;
use std::time::Duration;

use clap::Args;
use lock_core::internal::parse_duration;

use crate::args::{STATUSES, ServiceArgs};

const RUN_EXAMPLES: &str = "\
Examples:
  lockctl run -n -E 0 backup -- ./backup.sh  From cron: skip it while one runs
  lockctl run -w 10 backup -- ./backup.sh    Wait for 10 seconds at most
A script that locks itself begins with:
  [ \"$LOCK_NAME\" = backup ] || exec lockctl run -n backup -- \"$0\" \"$@\"
lockctl inspect backup shows who has it, lockctl release --force takes it away.";

/// Run a command while nobody else has the lock
///
/// In its environment the command gets LOCK_NAME, LOCK_OWNER and LOCK_TOKEN, the fencing token: hand it to the resource,
/// which refuses an older one. LOCK_URL or LOCK_CONFIG names the service, with its password, so that a lockctl in the
/// command asks the same one. The standard streams are passed on as they are. SIGHUP, SIGINT, SIGQUIT, SIGTERM, SIGUSR1
/// and SIGUSR2 are passed on to the command's process group.
///
/// The command and everything that it has started, in whatever session, are ended when the lock is lost (SIGKILL), when
/// lockctl is gone (SIGTERM, and SIGKILL 0.4 s later), and before the lease runs out: SIGTERM when a fifth of the ttl is
/// left (at most 5 s), SIGKILL when a tenth is left (at most 1 s).
///
/// When the command ends by itself, processes that it leaves behind are ended too, within 1 s, before the lock is given
/// back. They are named on standard error. A process that is meant to live on has to leave the session (setsid).
///
/// Ctrl-Z suspends the command as usual, and fg and bg continue it. But nobody extends the lock meanwhile: a command that
/// is still suspended when a fifth of the ttl is left is ended, and the lock is free for others.
///
/// If the lock is already held for a command around this one, lockctl gives up at once: it would wait for itself.
///
/// When all goes well nothing is said on standard error. Only on a terminal, a long wait shows who has the lock.
#[derive(Args, Debug)]
#[command(
    override_usage = "lockctl run [OPTIONS] NAME [--] COMMAND...\n       lockctl run [OPTIONS] NAME -c 'LINE'",
    after_help = RUN_EXAMPLES,
    after_long_help = STATUSES
)]
pub(crate) struct RunArgs {
    /// The lock's name
    #[arg(hide = true)]
    pub(crate) name: String,

    /// The command and its arguments
    #[arg(required_unless_present = "line", trailing_var_arg = true, value_name = "COMMAND", hide = true)]
    command: Vec<OsString>,

    /// Give up at once if somebody else has the lock
    #[arg(short, long, aliases = ["nb", "no-wait"], conflicts_with = "wait")]
    pub(crate) nonblock: bool,

    /// Give up after this many seconds, or 1m30s
    ///
    /// The time includes connecting, so an unavailable service is retried. The first attempt always runs to its end.
    /// By default the configuration decides, and without that there is no limit. --timeout means the same.
    #[arg(short, long, alias = "timeout", value_name = "TIME", value_parser = parse_duration)]
    pub(crate) wait: Option<Duration>,

    /// Exit status after giving up [default: 75]
    ///
    /// With 0 it is not a failure, and nothing is said about it.
    #[arg(short = 'E', long, value_name = "N")]
    pub(crate) conflict_exit_code: Option<u8>,

    /// Run a line in the shell: $SHELL, or /bin/sh
    #[arg(short = 'c', long = "command", value_name = "LINE", conflicts_with = "command")]
    line: Option<OsString>,

    /// Say nothing: only the exit status tells
    #[arg(short, long)]
    pub(crate) quiet: bool,

    /// How long a dead host keeps it [default: 30s]
    ///
    /// Without it the configuration decides. The lock is extended while the command runs.
    #[arg(long, value_name = "TIME", value_parser = parse_duration)]
    pub(crate) ttl: Option<Duration>,

    /// A label, shown to people who ask for the holder
    ///
    /// At most 256 bytes. It is shown together with host and process id.
    #[arg(long, value_name = "TEXT")]
    pub(crate) label: Option<String>,

    /// Write Prometheus metrics to this file
    ///
    /// For node_exporter's textfile collector. The file is replaced atomically every 5 s and at the end, and counters
    /// continue from the previous run. Use one file for each lock name. A write error is reported, and does not stop
    /// the command.
    #[arg(long, value_name = "FILE")]
    pub(crate) metrics_file: Option<PathBuf>,

    #[command(flatten)]
    pub(crate) service: ServiceArgs,

    // For scripts that say so because flock(1) also has shared locks.
    #[arg(short = 'e', short_alias = 'x', long, hide = true)]
    exclusive: bool,
}

impl RunArgs {
    /// Whether it counts as success that somebody else has the lock.
    pub(crate) fn takes_conflict_well(&self) -> bool {
        self.conflict_exit_code == Some(0)
    }

    /// The program and its arguments.
    pub(crate) fn command(&self) -> Vec<OsString> {
        let Some(line) = &self.line else { return self.command.clone() };
        let shell = env::var_os("SHELL").filter(|shell| !shell.is_empty()).unwrap_or_else(|| "/bin/sh".into());
        vec![shell, "-c".into(), line.clone()]
    }
}
