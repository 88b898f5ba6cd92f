use std::env;
#[cfg(feature = "conformance")]
use std::{ffi::OsString, path::PathBuf};

use clap::{ArgAction, Args, Command, FromArgMatches, Parser, Subcommand};
use clap_complete::Shell;
use lock_core::FencingToken;

use crate::run::args::RunArgs;

/// Run commands under locks, and see who has them
///
/// A lock has a name, and a service that keeps it: this host, Redis, etcd or ZooKeeper, as a URL says. If somebody else
/// has a lock of the same name there, you wait until it is free.
#[derive(Debug, Parser)]
#[command(
    name = "lockctl",
    bin_name = "lockctl",
    version,
    disable_help_flag = true,
    disable_help_subcommand = true,
    after_help = EXAMPLES,
    after_long_help = STATUSES
)]
pub(crate) struct Lockctl {
    #[command(subcommand)]
    pub(crate) task: Task,

    // Not clap's own, which prints as much as the manual: more than fits on a screen.
    /// Print this
    #[arg(short, long, global = true, action = ArgAction::HelpShort)]
    help: Option<bool>,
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
A job that never runs twice at once   lockctl run -n backup -- ./backup.sh
Who has the lock                      lockctl inspect backup
Take it away                          lockctl release --force backup
All there is to know                  lockctl man run | man -l -";

pub(crate) const STATUSES: &str = "\
The command's own, or

  1  doctor: locks work there, and promise less than they could
 64  the command line or the lock's name is wrong, or the backend can't do that
 69  the service can't be reached
 70  the lock was lost while the command ran, or may have been
 71  the operating system refused what lockctl needs
 75  somebody else has the lock, and the time for waiting is over
 76  the service answered against its protocol
 77  the service refused
 78  the URL or a setting is wrong
126  the command can't be executed
127  the command was not found
128 and n: signal n ended the command, or lockctl while it waited";

#[derive(Debug, Subcommand)]
pub(crate) enum Task {
    Run(RunArgs),
    Inspect(InspectArgs),
    List(ListArgs),
    Release(ReleaseArgs),
    Backends(BackendsArgs),
    Doctor(DoctorArgs),
    #[cfg(feature = "conformance")]
    Conformance(ConformanceArgs),
    TokenOffset(TokenOffsetArgs),
    Completions(CompletionsArgs),
    Man(ManArgs),
    // Hidden so that the summary fits on one screen.
    #[command(hide = true)]
    Help(HelpArgs),
}

/// Where the lock service is.
#[derive(Args, Debug)]
pub(crate) struct ServiceArgs {
    /// The service [default: $LOCK_URL, or this host]
    ///
    /// Without it --config decides, then LOCK_URL, then LOCK_CONFIG, and at last the locks are those of this user on
    /// this host. A URL has to meet the `require` of a configuration that it overrides. Other users of this machine can
    /// read a command line, so a URL with a password belongs in LOCK_URL or in a file.
    #[arg(long, value_name = "URL")]
    pub(crate) url: Option<String>,

    /// A file with the service and its settings
    ///
    /// In TOML, JSON or YAML. It has a url, and optionally ttl, wait, op_timeout, connect_timeout, label, password_file,
    /// token_offset and require. All of that may also be under `locks`, as in the settings of an application. LOCK_CONFIG names such
    /// a file, or is the JSON itself.
    #[arg(long, value_name = "FILE")]
    pub(crate) config: Option<String>,
}

/// Show who has a lock
#[derive(Args, Debug)]
pub(crate) struct InspectArgs {
    /// The lock's name
    pub(crate) name: String,

    #[command(flatten)]
    pub(crate) service: ServiceArgs,

    /// Print the holder as JSON, null when the lock is free
    #[arg(long)]
    pub(crate) json: bool,
}

/// Show the locks that are held
#[derive(Args, Debug)]
pub(crate) struct ListArgs {
    /// Only names that begin with this
    #[arg(default_value = "")]
    pub(crate) prefix: String,

    #[command(flatten)]
    pub(crate) service: ServiceArgs,

    /// Print an array of holders as JSON
    #[arg(long)]
    pub(crate) json: bool,
}

/// Take a lock away from its holder
///
/// The holder is told at once, or else when it next extends its lease. Until then two may work at the same time. If the
/// holder is a `lockctl run`, its command is killed then. If nobody holds the lock, that is not a failure: the status
/// is 0.
#[derive(Args, Debug)]
pub(crate) struct ReleaseArgs {
    /// The lock's name
    pub(crate) name: String,

    #[command(flatten)]
    pub(crate) service: ServiceArgs,

    /// Take it away, even though its holder may be at work
    #[arg(long)]
    pub(crate) force: bool,

    /// Only if the holder's fencing token is this one
    #[arg(long, value_name = "TOKEN")]
    pub(crate) if_token: Option<FencingToken>,

    /// Print what was done as JSON
    #[arg(long)]
    pub(crate) json: bool,
}

/// Show what each backend promises
#[derive(Args, Debug)]
pub(crate) struct BackendsArgs {
    /// Only what changes from the first to the second
    #[arg(long, num_args = 2, value_names = ["FROM", "TO"])]
    pub(crate) compare: Vec<String>,

    /// Print an array of backends as JSON
    #[arg(long)]
    pub(crate) json: bool,
}

/// Check whether a service is fit for locks
///
/// It shows what was checked, what that means for locks, and how to mend it. The status is 0 when all is well, and 1
/// when locks work there but promise less than they could. Otherwise it is the status that `lockctl run` would have
/// with this service.
#[derive(Args, Debug)]
pub(crate) struct DoctorArgs {
    #[command(flatten)]
    pub(crate) service: ServiceArgs,

    /// Print what was found as JSON
    #[arg(long)]
    pub(crate) json: bool,
}

/// Run the conformance suite on a service that you have
///
/// It takes a minute or two, and thousands of locks with `conformance-` and random letters in their names. None of them
/// is left. But a `file:` directory keeps a small file for each name that was ever locked, so use one that nobody
/// needs. The service is neither restarted nor cut off, and no lock is touched that could be somebody else's. Cases
/// that need that are skipped, and say so. LOCK_CONFORMANCE_TIME_SCALE=3 makes every wait longer, for a service that is
/// slow or far away. The status is 0 when all cases have passed.
#[derive(Args, Debug)]
#[cfg(feature = "conformance")]
pub(crate) struct ConformanceArgs {
    /// Only the cases whose names contain this
    pub(crate) filter: Option<String>,

    #[command(flatten)]
    pub(crate) service: ServiceArgs,

    /// Write the result of each case to a file, as JSON
    #[arg(long, value_name = "FILE")]
    pub(crate) report: Option<PathBuf>,

    /// Options of the test runner, such as --list or --test-threads 4
    #[arg(last = true, value_name = "OPTION")]
    pub(crate) more: Vec<OsString>,
}

/// Print the token_offset for a service to which locks move
///
/// With this number in the configuration of the new service, its fencing tokens are above all tokens that the old
/// service has given out, and above those that it gives out until the last lock has moved. Take days for that, not
/// weeks. Nothing keeps a lock on the old service and one on the new service apart: stop all programs that use the old
/// one before you start the first that uses the new one.
///
/// The old service is the one that --url, --config and the environment name. On both services a lock is taken for a
/// moment, to see its token.
#[derive(Args, Debug)]
pub(crate) struct TokenOffsetArgs {
    /// The new service
    #[arg(long, value_name = "URL")]
    pub(crate) to: String,

    #[command(flatten)]
    pub(crate) service: ServiceArgs,
}

/// Print the completions of a shell
///
/// For bash: source <(lockctl completions bash), in ~/.bashrc. Zsh and fish have directories for them.
#[derive(Args, Debug)]
pub(crate) struct CompletionsArgs {
    /// The shell
    pub(crate) shell: Shell,
}

/// Print the manual, or the page of one command
///
/// lockctl man run | man -l - shows a page. To install them, write each to a file: lockctl man run >/usr/local/share/man/man1/lockctl-run.1
#[derive(Args, Debug)]
pub(crate) struct ManArgs {
    /// The command, run for example
    pub(crate) command: Option<String>,
}

/// Print the help of a command
// Replaces clap's subcommand, which prints the whole manual page where --help prints a summary.
#[derive(Args, Debug)]
pub(crate) struct HelpArgs {
    /// The command, run for example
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
            (&run, "Give up at once", "lockctl run -n backup -- "),
            (&run, "Wait for 10 seconds at most", "lockctl run -w 10 backup -- "),
            (&run, "A script that locks itself", r#"exec lockctl run -n backup -- "$0" "$@""#),
            (&run, "From cron", "lockctl run -n -E 0 backup -- "),
            (&run, "shows who has it", "lockctl inspect backup"),
            (&run, "takes it away", "lockctl release --force"),
            (&all, "Who has the lock", "lockctl inspect backup"),
            (&all, "Take it away", "lockctl release --force backup"),
            (&help("inspect"), "Show who has a lock", "lockctl inspect"),
            (&help("release"), "Take a lock away", "--force"),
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
            ("lockctl run a --wait soon true", "soon"),
            ("lockctl release a --force --if-token x", "x"),
        ] {
            let error = parse(line).unwrap_err().to_string();
            assert!(error.contains(&format!("'{value}'")), "{error}");
        }
    }

    #[test]
    fn what_excludes_each_other_is_refused() {
        for line in ["lockctl run a -n --wait 1s true", "lockctl run a", "lockctl run a -c x true"] {
            assert!(parse(line).is_err(), "{line}");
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
