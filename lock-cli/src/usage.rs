//! Reports a command line that clap did not accept.
use std::env;
use std::error::Error as _;

use clap::error::{ContextKind, ContextValue};
use lock_core::internal::{DurationError, excerpt};

use crate::exit::Status;

/// Subcommand names that users may know from other tools, each group with the equivalent lockctl subcommand.
const SYNONYMS: [(&[&str], &str); 5] = [
    (&["status", "show", "info", "get", "describe"], "inspect"),
    (&["ls", "ps"], "list"),
    (&["unlock", "force-unlock", "force-release"], "release"),
    (&["lock", "exec"], "run"),
    (&["check", "health"], "doctor"),
];

/// Prints the error or the requested help, and returns the exit status.
pub(crate) fn report(mut error: clap::Error) -> Status {
    suggest_equivalent_subcommand(&mut error);
    redact_rejected_argument(&mut error);
    // A failure to print cannot be reported.
    let _ = error.print();
    match error.source().and_then(|source| source.downcast_ref()) {
        Some(DurationError::Ambiguous) => Status::CONFIG,
        _ if error.use_stderr() => Status::USAGE,
        _ => Status::DONE,
    }
}

/// If the unknown subcommand is one of the `SYNONYMS`, makes the error suggest lockctl's equivalent.
fn suggest_equivalent_subcommand(error: &mut clap::Error) {
    if let Some(ContextValue::String(word)) = error.get(ContextKind::InvalidSubcommand)
        && env::args_os().nth(1).is_some_and(|first| first == word.as_str())
        && let Some((_, equivalent)) = SYNONYMS.iter().find(|(synonyms, _)| synonyms.contains(&word.as_str()))
    {
        error.insert(ContextKind::SuggestedSubcommand, ContextValue::String((*equivalent).to_owned()));
    }
}

/// Redacts the argument that the error quotes, since it may be a URL with a password that was passed without `--url`.
fn redact_rejected_argument(error: &mut clap::Error) {
    let context_key = match error.kind() {
        clap::error::ErrorKind::UnknownArgument => ContextKind::InvalidArg,
        clap::error::ErrorKind::InvalidSubcommand => ContextKind::InvalidSubcommand,
        _ => ContextKind::InvalidValue,
    };
    let Some(ContextValue::String(argument)) = error.get(context_key) else { return };
    let redacted = excerpt(argument);
    let needs_redaction = redacted != *argument;
    if needs_redaction {
        error.insert(context_key, ContextValue::String(redacted));
        // Remove clap's suggestions, which would repeat the argument.
        error.remove(ContextKind::Suggested);
    }
}
