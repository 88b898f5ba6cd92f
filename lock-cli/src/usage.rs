//! Reports a command line that clap did not accept.
use std::env;
use std::error::Error as _;

use clap::error::{ContextKind, ContextValue};
use lock_core::internal::{DurationError, excerpt};

use crate::exit::Status;

/// Subcommands of other tools, each with the one that does their job here.
const SYNONYMS: [(&[&str], &str); 5] = [
    (&["status", "show", "info", "get", "describe"], "inspect"),
    (&["ls", "ps"], "list"),
    (&["unlock", "force-unlock", "force-release"], "release"),
    (&["lock", "acquire", "exec"], "run"),
    (&["check", "health"], "doctor"),
];

/// Prints the error or the requested help, and returns the exit status.
pub(crate) fn report(mut error: clap::Error) -> Status {
    let rejected = match error.kind() {
        clap::error::ErrorKind::UnknownArgument => ContextKind::InvalidArg,
        clap::error::ErrorKind::InvalidSubcommand => ContextKind::InvalidSubcommand,
        _ => ContextKind::InvalidValue,
    };
    if let Some(ContextValue::String(word)) = error.get(ContextKind::InvalidSubcommand)
        && env::args_os().nth(1).is_some_and(|first| first == word.as_str())
        && let Some((_, ours)) = SYNONYMS.iter().find(|(theirs, _)| theirs.contains(&word.as_str()))
    {
        error.insert(ContextKind::SuggestedSubcommand, ContextValue::String((*ours).to_owned()));
    }
    // The argument may be a URL that lacks its `--url`. Tips repeat the argument.
    if let Some(ContextValue::String(argument)) = error.get(rejected)
        && excerpt(argument) != *argument
    {
        error.insert(rejected, ContextValue::String(excerpt(argument)));
        error.remove(ContextKind::Suggested);
    }
    // A failure to print cannot be reported.
    let _ = error.print();
    match error.source().and_then(|source| source.downcast_ref()) {
        Some(DurationError::Ambiguous) => Status::CONFIG,
        _ if error.use_stderr() => Status::USAGE,
        _ => Status::DONE,
    }
}
