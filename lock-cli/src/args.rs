use std::env;
#[cfg(feature = "conformance")]
use std::{ffi::OsString, path::PathBuf};

use clap::{ArgAction, Args, Command, FromArgMatches, Parser, Subcommand};
use clap_complete::Shell;
use lock_core::FencingToken;

use crate::migrate::args::MigrateArgs;
use crate::run::args::RunArgs;

/// Run commands under locks, and inspect or force-release locks
///
/// A lock is identified by its name and by the service that stores it. A URL selects the service: a local directory,
/// Redis, Redlock, etcd, ZooKeeper or PostgreSQL. While another client holds a lock of the same name on that service,
/// `lockctl run` waits for it.
#[derive(Debug, Parser)]
#[command(
    name = "lockctl",
    bin_name = "lockctl",
    version,
    disable_help_flag = true,
    disable_help_subcommand = true,
    disable_version_flag = true,
    help_template = "{about}\n{usage-heading} {usage}\n\n{all-args}{after-help}",
    after_help = EXAMPLES,
    after_long_help = STATUSES
)]
pub(crate) struct Lockctl {
    #[command(subcommand)]
    pub(crate) task: Task,

    // Not clap's own, which prints as much as the manual: more than fits on a screen.
    /// Print help
    #[arg(short, long, global = true, action = ArgAction::HelpShort, hide_short_help = true)]
    help: Option<bool>,

    // Not in the summary, which has to fit on one screen.
    /// Print version
    #[arg(short = 'V', long, action = ArgAction::Version, hide_short_help = true)]
    version: Option<bool>,
}

impl Lockctl {
    /// Whether a command is to be run. This is known before anything else.
    pub(crate) fn is_run() -> bool {
        env::args_os().nth(1).is_some_and(|word| word == "run")
    }

    /// The task on the command line.
    pub(crate) fn asked_for() -> Result<Task, clap::Error> {
        if Self::is_run() {
            // To define all commands takes as long as the rest of a short run. They are needed only for errors and for
            // help.
            let run = RunArgs::augment_args(Command::new("run").disable_help_flag(true));
            if let Ok(run) =
                run.try_get_matches_from(env::args_os().skip(1)).and_then(|found| RunArgs::from_arg_matches(&found))
            {
                return Ok(Task::Run(run));
            }
        }
        Self::try_parse().map(|lockctl| lockctl.task)
    }
}

const EXAMPLES: &str = "\
Skip a job if it is already running   lockctl run -n backup -- ./backup.sh
Show the holder of a lock             lockctl inspect backup
Force-release a lock                  lockctl release --force backup
Read the full manual for run          lockctl man run | man -l -
Print the version                     lockctl --version";

const TOKEN_OFFSET_EXAMPLE: &str = "\
Example:
  lockctl token-offset --url redis://old --to etcd://new
The offset has a margin of 10^12 tokens. If the old service is Redis, Redlock or
PostgreSQL, whose tokens are microseconds, it is valid for only about 11 days.";

pub(crate) const STATUSES: &str = "\
The exit status of the command, or one of the following:

    1  doctor: locks work, but a check produced a warning
   64  invalid command line or lock name, or unsupported operation
   69  the service is unavailable
   70  the lock was lost, or may have been lost, while the command ran
   71  operating system error
   75  another client holds the lock (with -n, or after the wait timed out)
   76  unexpected response from the service, or a fencing token went backwards
   77  authentication, TLS or a permission check failed, or a record is damaged
   78  invalid URL, configuration or period, or a recorded period is in the future
  126  the command cannot be executed
  127  the command was not found
128+n  signal n terminated the command, or lockctl while it was waiting";

#[derive(Debug, Subcommand)]
pub(crate) enum Task {
    Run(RunArgs),
    Inspect(InspectArgs),
    List(ListArgs),
    Release(ReleaseArgs),
    Reset(ResetArgs),
    Backends(BackendsArgs),
    Doctor(DoctorArgs),
    #[cfg(feature = "conformance")]
    Conformance(ConformanceArgs),
    Migrate(MigrateArgs),
    TokenOffset(TokenOffsetArgs),
    #[cfg(feature = "postgres")]
    Schema(SchemaArgs),
    Completions(CompletionsArgs),
    Man(ManArgs),
    // Hidden so that the summary fits on one screen.
    #[command(hide = true)]
    Help(HelpArgs),
}

/// Where the lock service is.
#[derive(Args, Debug)]
pub(crate) struct ServiceArgs {
    /// Service URL [default: $LOCK_URL, or file:]
    ///
    /// The service is selected by the first of these that is set: --url, --config, LOCK_URL, LOCK_CONFIG. The default,
    /// file:, uses the current user's file locks on this host. A URL that overrides a configuration must still satisfy
    /// its `require` field. Command lines are visible to other users of the host, so put a URL that contains a password
    /// in LOCK_URL or in a configuration file.
    #[arg(long, value_name = "URL")]
    pub(crate) url: Option<String>,

    /// Configuration file (TOML, JSON or YAML)
    ///
    /// The field url is required. The optional fields are ttl, wait, op_timeout, connect_timeout, label, password_file,
    /// token_offset, require and migrate_to. The fields may also be nested under `locks`, as in an application's own
    /// configuration file. LOCK_CONFIG contains either the path of such a file or inline JSON.
    #[arg(long, value_name = "FILE")]
    pub(crate) config: Option<String>,
}

/// Show the holder of a lock
///
/// A shared lock has a line for each reader. Further lines show the waiters if the backend has a queue, the held
/// permits if NAME is a semaphore, and the last period that ran with `lockctl run --once-per`.
///
/// The JSON describes the holder, or the reader with the lowest fencing token. Its key holders has all of them, and its
/// key waiters has the queue, or null if that is unknown.
#[derive(Args, Debug)]
pub(crate) struct InspectArgs {
    /// Lock name
    pub(crate) name: String,

    #[command(flatten)]
    pub(crate) service: ServiceArgs,

    /// Print the holder as JSON, or null if the lock is free
    #[arg(long)]
    pub(crate) json: bool,

    /// Keep running, and print a line for each change
    ///
    /// The first line is the current state. An outage is reported as an unknown state, and retried. With --json, each
    /// line is an object with the keys state (held, free or unknown), holder and error. Of a shared lock, it
    /// shows the reader with the lowest fencing token.
    #[arg(short, long)]
    pub(crate) follow: bool,

    /// Show only the last period that ran with --once-per
    ///
    /// With --json, prints an object with the keys name and last_period, which is the period's start or null.
    #[arg(long, conflicts_with = "follow")]
    pub(crate) last_period: bool,

    /// Show only the permits and waiters of the semaphore NAME
    ///
    /// With --json, prints an object with the keys name, permits and waiters.
    #[arg(long, conflicts_with_all = ["follow", "last_period", "job"])]
    pub(crate) semaphore: bool,

    /// Show the last period of the job that runs with this --job
    #[arg(long, value_name = "JOB", conflicts_with = "follow")]
    pub(crate) job: Option<String>,
}

/// List held locks
///
/// The table has a row for each holder, and on a terminal it fits the window. The JSON array has an element for each
/// lock, as `lockctl inspect` prints it but without the waiters.
#[derive(Args, Debug)]
pub(crate) struct ListArgs {
    /// List only locks whose names start with this prefix
    #[arg(default_value = "")]
    pub(crate) prefix: String,

    #[command(flatten)]
    pub(crate) service: ServiceArgs,

    /// Print the holders as a JSON array
    #[arg(long)]
    pub(crate) json: bool,
}

/// Force-release a lock
///
/// The holder is notified immediately, or at the latest when it next extends its lease. Until then, it may run
/// concurrently with the next holder. If the holder is `lockctl run`, it kills its command when it is notified. The
/// exit status is 0 even if the lock was not held. A shared lock is released for all its current readers, unless
/// --if-token selects one. The output names the holders that were removed, and those that hold the lock afterwards.
#[derive(Args, Debug)]
pub(crate) struct ReleaseArgs {
    /// Lock name
    pub(crate) name: String,

    #[command(flatten)]
    pub(crate) service: ServiceArgs,

    /// Required, because the holder may still be running
    #[arg(long)]
    pub(crate) force: bool,

    /// Release only if the holder has this fencing token
    #[arg(long, value_name = "TOKEN")]
    pub(crate) if_token: Option<FencingToken>,

    /// Print the result as JSON
    #[arg(long)]
    pub(crate) json: bool,
}

/// Delete the record of a job's last period
///
/// The next `lockctl run --once-per` then runs its command, even if the current period has already had a run. Use it to
/// repeat a job, or after a host with a wrong clock has recorded a period in the future. The lock and its holder are
/// not affected. The exit status is 0 even if there was no record. The record of a migration is refused.
#[derive(Args, Debug)]
pub(crate) struct ResetArgs {
    /// Lock name
    pub(crate) name: String,

    /// Reset the job that runs with this --job
    #[arg(long, value_name = "JOB")]
    pub(crate) job: Option<String>,

    #[command(flatten)]
    pub(crate) service: ServiceArgs,
}

/// Show the capabilities and guarantees of each backend
#[derive(Args, Debug)]
pub(crate) struct BackendsArgs {
    /// Show only the differences between two backends
    #[arg(long, num_args = 2, value_names = ["FROM", "TO"])]
    pub(crate) compare: Vec<String>,

    /// Print the result as a JSON array
    #[arg(long)]
    pub(crate) json: bool,
}

/// Run the preflight checks on a service
///
/// Prints the result of each check and, for each problem, its impact and how to fix it. The exit status is 0 if all
/// checks pass, and 1 if locks work but a check produced a warning. Otherwise it is the status with which `lockctl run`
/// would fail on this service.
///
/// The checks use a test lock and a test watermark, which creates what any first lock creates. On PostgreSQL that is
/// the schema with the lock tables, unless the URL has `create_schema=false`. They also compare the configuration with
/// the records of earlier migrations.
#[derive(Args, Debug)]
pub(crate) struct DoctorArgs {
    #[command(flatten)]
    pub(crate) service: ServiceArgs,

    /// Print the findings as JSON
    #[arg(long)]
    pub(crate) json: bool,
}

/// Run the conformance suite against a service
///
/// The suite runs for a minute or two and acquires thousands of locks, whose names contain `conformance-` and random
/// letters. It leaves none of them held. However, a `file:` directory keeps a small file for every name that was ever
/// locked, so use a temporary directory.
///
/// The suite never restarts or partitions the service, and does not touch other clients' locks. Cases that would need
/// to are reported as skipped. For a slow or distant service, set LOCK_CONFORMANCE_TIME_SCALE=3 to triple all waits.
/// The exit status is 0 if no case failed, 101 if one did, and 1 if a report could not be written.
///
/// A case is retried up to three times with longer TTLs if a lease has expired or the service was unavailable. Each
/// retry is printed with its reason.
#[derive(Args, Debug)]
#[cfg(feature = "conformance")]
pub(crate) struct ConformanceArgs {
    /// Run only cases whose names contain this string
    pub(crate) filter: Option<String>,

    #[command(flatten)]
    pub(crate) service: ServiceArgs,

    /// Suite version to run [default: 1]
    ///
    /// Only latest has all cases. A number keeps an update of lockctl from adding checks.
    #[arg(long, value_name = "N|latest", value_parser = parse_suite_version)]
    pub(crate) suite: Option<u32>,

    /// Fail a case instead of retrying it
    #[arg(long)]
    pub(crate) strict: bool,

    /// Write the result of each case to a file, as JSON
    #[arg(long, value_name = "FILE")]
    pub(crate) report: Option<PathBuf>,

    /// Write the result of each case to a file, as JUnit XML
    #[arg(long, value_name = "FILE")]
    pub(crate) junit: Option<PathBuf>,

    /// Test runner options, such as --list or --test-threads 4
    #[arg(last = true, value_name = "OPTION")]
    pub(crate) more: Vec<OsString>,
}

#[cfg(feature = "conformance")]
fn parse_suite_version(text: &str) -> Result<u32, String> {
    let latest = lock_conformance::Suite::VERSION;
    let version = if text == "latest" { Some(latest) } else { text.parse().ok() };
    version.filter(|version| (1..=latest).contains(version)).ok_or_else(|| format!("expected 1 to {latest}, or latest"))
}

/// Compute the token_offset for a migration with downtime
///
/// Set the printed number as token_offset in the configuration of the new service. Its fencing tokens are then greater
/// than every token that the old service has issued, with a margin of 10^12 tokens for those that it issues during the
/// migration. Redis and Redlock tokens are timestamps in microseconds, so if the old service is one of these, the
/// offset is valid for only about 11 days. Finish the migration within that time, or compute a new offset before you
/// switch.
///
/// There is no mutual exclusion between the two services: stop every client of the old service before you start the
/// first client of the new one. To keep the clients running, use `lockctl migrate` instead.
///
/// The old service is selected by --url, --config or the environment. If it has a token_offset itself, use --config, so
/// that the new offset includes it. This command briefly acquires a lock on each service to read its current token.
#[derive(Args, Debug)]
#[command(after_help = TOKEN_OFFSET_EXAMPLE)]
pub(crate) struct TokenOffsetArgs {
    /// URL of the new service
    #[arg(long, value_name = "URL")]
    pub(crate) to: String,

    #[command(flatten)]
    pub(crate) service: ServiceArgs,
}

/// Print the SQL that prepares a PostgreSQL database
///
/// A client creates its tables on first use. If its role may not, apply this SQL as an administrator. The SQL also
/// grants the role the permissions to use locks. This command does not connect to the database.
#[cfg(feature = "postgres")]
#[derive(Args, Debug)]
pub(crate) struct SchemaArgs {
    /// Role that gets the permissions [default: the URL's user]
    #[arg(long)]
    pub(crate) role: Option<String>,

    #[command(flatten)]
    pub(crate) service: ServiceArgs,
}

/// Print a shell completion script
///
/// For bash, add this line to ~/.bashrc: source <(lockctl completions bash)
///
/// For zsh and fish, save the script in the shell's completions directory.
#[derive(Args, Debug)]
pub(crate) struct CompletionsArgs {
    /// Target shell
    pub(crate) shell: Shell,
}

/// Print the man page of lockctl or of a subcommand
///
/// To read a page: lockctl man run | man -l -
///
/// To install a page: lockctl man run >/usr/local/share/man/man1/lockctl-run.1
#[derive(Args, Debug)]
pub(crate) struct ManArgs {
    /// Subcommand, such as run
    pub(crate) command: Option<String>,
}

/// Print help for lockctl or a subcommand
// Replaces clap's subcommand, which prints the whole manual page where --help prints a summary.
#[derive(Args, Debug)]
pub(crate) struct HelpArgs {
    /// Subcommand, such as run
    pub(crate) command: Option<String>,
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use clap::CommandFactory;

    use super::*;

    fn parse(line: &str) -> Result<Lockctl, clap::Error> {
        Lockctl::try_parse_from(line.split(' '))
    }

    #[test]
    fn the_definition_is_sound() {
        Lockctl::command().debug_assert();
    }

    #[test]
    fn every_help_fits_on_a_screen() {
        let mut lockctl = Lockctl::command();
        lockctl.build();
        for command in std::iter::once(&lockctl).chain(lockctl.get_subcommands()) {
            let help = command.clone().render_help().to_string();
            assert!(help.lines().count() <= 24, "{help}");
            assert!(help.lines().all(|line| line.chars().count() <= 80), "{help}");
        }
    }

    #[test]
    fn the_help_answers_what_people_ask() {
        let mut lockctl = Lockctl::command();
        lockctl.build();
        let help = |name| lockctl.find_subcommand(name).unwrap().clone().render_help().to_string();
        let (all, run) = (lockctl.clone().render_help().to_string(), help("run"));
        for (help, question, answer) in [
            (&run, "Fail immediately", "lockctl run -n backup -- "),
            (&run, "Wait up to 10 seconds", "lockctl run -w 10 backup -- "),
            (&run, "A script that locks itself", r#"exec lockctl run -n backup -- "$0" "$@""#),
            (&run, "From cron", "lockctl run -n -E 0 backup -- "),
            (&run, "Show the holder", "lockctl inspect backup"),
            (&run, "Force-release", "lockctl release --force"),
            (&all, "Show the holder of a lock", "lockctl inspect backup"),
            (&all, "Force-release a lock", "lockctl release --force backup"),
            (&help("inspect"), "Show the holder of a lock", "lockctl inspect"),
            (&help("release"), "Force-release a lock", "--force"),
        ] {
            assert!(help.contains(question) && help.contains(answer), "{question}? {help}");
        }
    }

    #[test]
    fn options_after_the_command_are_the_commands() {
        for line in ["lockctl run --ttl 3s a sh -c x --wait 1", "lockctl run a --ttl 3s -- sh -c x --wait 1"] {
            let Task::Run(run) = parse(line).unwrap().task else { panic!("{line}") };
            assert_eq!((run.name.as_str(), run.ttl, run.wait), ("a", Some(Duration::from_secs(3)), None));
            assert_eq!(run.command(), ["sh", "-c", "x", "--wait", "1"]);
        }
    }

    #[test]
    fn a_wrong_value_is_named() {
        for (line, value) in [
            ("lockctl run a --ttl 3x true", "3x"),
            ("lockctl run a -w -1 true", "-1"),
            ("lockctl run a -w inf true", "inf"),
            ("lockctl run a -E 256 true", "256"),
            ("lockctl run a --permits 0 true", "0"),
            ("lockctl run a --permits 257 true", "257"),
            ("lockctl run a --wait soon true", "soon"),
            ("lockctl release a --force --if-token x", "x"),
        ] {
            let error = parse(line).unwrap_err().to_string();
            assert!(error.contains(&format!("'{value}'")), "{error}");
        }
    }

    #[test]
    fn what_excludes_each_other_is_refused() {
        for line in [
            "lockctl run a -n --wait 1s true",
            "lockctl run a",
            "lockctl run a -c x true",
            "lockctl run a --also b --permits 2 true",
            "lockctl run a -s --permits 2 true",
            "lockctl run a --once-per 1h -s true",
            "lockctl run a --once-per 1h --permits 2 true",
            "lockctl run a --once-per 1h --also b true",
            "lockctl run a --record-on-success true",
        ] {
            assert!(parse(line).is_err(), "{line}");
        }
    }

    #[test]
    fn the_last_mode_counts() {
        for (options, is_shared) in [("-s", true), ("-xs", true), ("-ss", true), ("--shared -x", false), ("-se", false)]
        {
            let Task::Run(run) = parse(&format!("lockctl run {options} a true")).unwrap().task else { panic!() };
            assert_eq!(run.shared, is_shared, "{options}");
        }
    }

    #[test]
    fn whoever_knows_flock_is_understood() {
        for (options, nonblock, wait) in [
            ("-n", true, None),
            ("-en", true, None),
            ("-xn", true, None),
            ("--exclusive --nonblock", true, None),
            ("--nb", true, None),
            ("-w 2", false, Some(2000)),
            ("-w1.5", false, Some(1500)),
            ("--timeout 0.25", false, Some(250)),
            ("--wait 1m30s", false, Some(90_000)),
        ] {
            let Task::Run(run) = parse(&format!("lockctl run {options} a true")).unwrap().task else { panic!() };
            assert_eq!((run.nonblock, run.wait), (nonblock, wait.map(Duration::from_millis)), "{options}");
        }
    }
}
