//! Reports a command line that clap did not accept.
use std::error::Error as _;

use clap::error::{ContextKind, ContextValue};
use lock_core::internal::{DurationError, excerpt};

use crate::exit::Status;

/// Prints the error or the requested help, and returns the exit status.
pub(crate) fn report(mut error: clap::Error) -> Status {
    let rejected = match error.kind() {
        clap::error::ErrorKind::UnknownArgument => ContextKind::InvalidArg,
        clap::error::ErrorKind::InvalidSubcommand => ContextKind::InvalidSubcommand,
        _ => ContextKind::InvalidValue,
    };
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
