//! lock-cli.
use std::process::ExitCode;

use lock_config::Schemes;

const _: fn(Schemes) -> ExitCode = lock_cli::main_with;
