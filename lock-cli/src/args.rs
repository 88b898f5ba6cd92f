//! The top level of the command line. A subcommand's options are defined beside its code.
use std::env;

use clap::{ArgAction, Args, Command, FromArgMatches, Parser, Subcommand};
use clap_complete::Shell;

use crate::commands::backends::BackendsArgs;
#[cfg(feature = "conformance")]
use crate::commands::conformance::ConformanceArgs;
use crate::commands::doctor::DoctorArgs;
use crate::commands::inspect::InspectArgs;
use crate::commands::list::ListArgs;
use crate::commands::release::ReleaseArgs;
use crate::commands::reset::ResetArgs;
use crate::commands::schema::SchemaArgs;
use crate::commands::tickets::AcquireArgs;
use crate::commands::token_offset::TokenOffsetArgs;
use crate::exit::STATUSES;
use crate::migrate::args::MigrateArgs;
use crate::run::args::RunArgs;

/// Run commands under locks, and inspect or force-release locks
///
/// A lock is identified by its name and by the service that stores it. A URL selects the service: a local directory,
/// Redis, Redlock, etcd, ZooKeeper, PostgreSQL, MySQL, Kubernetes or S3. While another client holds a lock of the same
/// name on that service, `lockctl run` waits for it.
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

    // Replaces clap's own help flag, whose output is as long as the manual and does not fit on a screen.
    /// Print help
    #[arg(short, long, global = true, action = ArgAction::HelpShort, hide_short_help = true)]
    help: Option<bool>,

    // The short help has it among the examples, which takes fewer lines than a section for options.
    /// Print version
    #[arg(short = 'V', long, action = ArgAction::Version, hide_short_help = true)]
    version: Option<bool>,
}

impl Lockctl {
    /// Returns whether the subcommand is `run`, without parsing the command line.
    pub(crate) fn is_run() -> bool {
        env::args_os().nth(1).is_some_and(|word| word == "run")
    }

    /// Parses the command line.
    pub(crate) fn parse_task() -> Result<Task, clap::Error> {
        if Self::is_run() {
            // Try the definition of `run` alone first. Building the definitions of all subcommands takes as long as the
            // rest of a short run, and they are needed only to print an error or the help.
            let run = RunArgs::augment_args(Command::new("run").disable_help_flag(true));
            if let Ok(matches) = run.try_get_matches_from(env::args_os().skip(1))
                && let Ok(run) = RunArgs::from_arg_matches(&matches)
            {
                return Ok(Task::Run(Box::new(run)));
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
Print the version                     lockctl -V, or lockctl --version";

#[derive(Debug, Subcommand)]
pub(crate) enum Task {
    Run(Box<RunArgs>),
    Acquire(AcquireArgs),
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
    Schema(SchemaArgs),
    Completions(CompletionsArgs),
    Man(ManArgs),
    // Hidden so that the short help fits on one screen.
    #[command(hide = true)]
    Help(HelpArgs),
}

// The options of `completions`, `man` and `help` are defined here rather than in commands/manual.rs. That file imports
// `Lockctl` in order to print it, so importing the options from there would create a cycle.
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
// Replaces clap's own `help` subcommand, which prints the whole manual page. This one prints the same text as --help.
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
            // The options of `run` alone have 21 lines, and its examples follow them.
            assert!(help.lines().count() <= if command.get_name() == "run" { 29 } else { 24 }, "{help}");
            assert!(help.lines().all(|line| line.chars().count() <= 80), "{help}");
        }
    }

    #[test]
    fn every_flag_is_in_the_help_of_its_command() {
        let mut lockctl = Lockctl::command();
        lockctl.build();
        for command in std::iter::once(&lockctl).chain(lockctl.get_subcommands()) {
            let help = command.clone().render_help().to_string();
            let words = Vec::from_iter(help.split([' ', ',', '\n']));
            for option in command.get_arguments().filter(|option| option.get_id() != "help") {
                let long = option.get_long().into_iter().chain(option.get_all_aliases().unwrap_or_default());
                let short = option.get_short().into_iter().chain(option.get_all_short_aliases().unwrap_or_default());
                for flag in long.map(|name| format!("--{name}")).chain(short.map(|letter| format!("-{letter}"))) {
                    assert!(words.contains(&flag.as_str()), "{flag} is not in: {help}");
                }
            }
        }
    }

    #[test]
    fn the_help_has_an_example_for_each_common_task() {
        let mut lockctl = Lockctl::command();
        lockctl.build();
        let help = |name| lockctl.find_subcommand(name).unwrap().clone().render_help().to_string();
        let all = lockctl.clone().render_help().to_string();
        let run = help("run");
        for (help, task, example) in [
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
            assert!(help.contains(task) && help.contains(example), "{task}: {help}");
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
    fn conflicting_or_incomplete_options_are_refused() {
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
            "lockctl acquire a",
            "lockctl acquire a --for 1m -n -w 1",
            "lockctl release a --force --wait 1",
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
    fn the_options_of_flock_are_accepted() {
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
