//! The command line of `lockctl migrate`.
use clap::{Args, ValueEnum};
use lock_core::LockName;

use crate::service::ServiceArgs;

const STEPS: &str = "\
1. Add migrate_to = \"NEW_URL\" beside url in the configuration of every client.
2. Run: lockctl migrate switch --config FILE
3. Give every client the configuration that it prints.";

/// Move clients to a new service without downtime
///
/// A client whose configuration has migrate_to holds each lock on both services, so it has mutual exclusion with
/// clients of either one. Once every client has that configuration, `switch` copies the records of periodic jobs and
/// makes the clients use the new service's fencing tokens. It prints the configuration for the new service alone, and
/// is safe to repeat. `status` shows the phase, and the holders and waiters that use only one of the services. Without
/// --json, it exits with 1 if only one service records the phase.
///
/// `switch` exits with 75 while it sees such a client. It only warns about waiters on Redis, which does not show their
/// configuration, and cannot detect a forgotten client that is idle. After the switch, fenced resources reject that
/// client, and it has no mutual exclusion with clients that use only the new service.
///
/// To undo a switch, give every client the configuration with migrate_to again, and run `switch --back`. It prints the
/// configuration for the old service, with a new token_offset. `discard RECORD` deletes the record of a rehearsal that
/// no client has used, and refuses if both services have its switch.
#[derive(Args, Debug)]
#[command(after_help = STEPS)]
pub(crate) struct MigrateArgs {
    /// What to do
    pub(super) action: Action,

    /// The record to discard
    #[arg(required_if_eq("action", "discard"))]
    pub(super) record: Option<LockName>,

    #[command(flatten)]
    pub(super) service: ServiceArgs,

    /// Switch back to the old service
    #[arg(long)]
    pub(super) back: bool,

    /// Switch without checking clients and earlier migrations
    ///
    /// Use it if the reported holders are unrelated keys, or if a service cannot list its locks, such as Redis behind a
    /// proxy. The records of periodic jobs are not copied from such a service: keep migrate_to until each job has run.
    #[arg(long)]
    pub(super) force: bool,

    /// Do not mask passwords in the printed configuration
    #[arg(long)]
    pub(super) show_secrets: bool,

    /// Print the status or the configuration as JSON
    #[arg(long)]
    pub(super) json: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(super) enum Action {
    Status,
    Switch,
    Discard,
}
