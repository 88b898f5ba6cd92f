//! `lockctl backends`: shows what the backends guarantee.
mod cells;
mod compare;
mod details;
mod overview;
mod setups;

use lock_config::{Scheme, Schemes};
use serde_json::{Value, json};

use self::compare::compare;
use self::details::details;
use self::overview::overview;
use self::setups::setups;
use crate::exit::{Failure, Status};
use crate::output::{print, print_json, terminal_width};

/// The width of the text in a pipe, and its limit on a terminal.
const MAX_WIDTH: usize = 100;

/// Show which faults each backend survives
#[derive(clap::Args, Debug)]
pub(crate) struct BackendsArgs {
    /// Show each backend's assumptions, tokens and limits
    #[arg(long, conflicts_with_all = ["compare", "require"])]
    details: bool,

    /// Show how two backends or URLs differ
    #[arg(long, num_args = 2, value_names = ["FROM", "TO"])]
    compare: Vec<String>,

    /// Print configurations that meet these requirements
    ///
    /// The requirements are those of a configuration's field `require`, separated by commas, such as
    /// exclusion:failover,fencing:restart. Each configuration is in TOML, with a comment on what its servers need. The
    /// exit status is 1 if there is none.
    #[arg(long, value_name = "LIST", value_delimiter = ',', conflicts_with = "compare")]
    require: Vec<String>,

    /// Print the result as a JSON array
    #[arg(long)]
    json: bool,
}

/// Shows what each backend guarantees. This connects to nothing.
pub(crate) fn backends(args: &BackendsArgs, schemes: &Schemes) -> Result<Status, Failure> {
    let width = terminal_width().unwrap_or(MAX_WIDTH).min(MAX_WIDTH);
    if !args.compare.is_empty() {
        return compare(&args.compare, schemes, args.json, width);
    }
    if !args.require.is_empty() {
        return setups(&args.require, schemes, args.json, width);
    }
    if args.json {
        print_json(&schemes.iter().map(to_json).collect::<Value>())?;
    } else if args.details {
        print(&details(schemes, width))?;
    } else {
        print(&overview(schemes, width))?;
    }
    Ok(Status::DONE)
}

fn to_json(scheme: &Scheme) -> Value {
    let capabilities = match scheme.capabilities() {
        Ok(capabilities) => capabilities,
        Err(error) => {
            return json!({ "scheme": scheme.name(), "about": scheme.about(), "error": error.to_string() });
        }
    };
    let mut json = serde_json::to_value(capabilities).expect("words and numbers are JSON");
    json["scheme"] = scheme.name().into();
    json["about"] = scheme.about().into();
    json
}

#[cfg(test)]
mod tests {
    use lock_core::{Error, ErrorKind, MemoryBackend};

    use super::*;

    #[test]
    fn a_scheme_without_a_plain_url_has_an_error_in_json() {
        let refuse = |_: &_| Err::<MemoryBackend, _>(Error::new(ErrorKind::InvalidConfig, "no host"));
        assert_eq!(to_json(&Scheme::new("picky", refuse))["error"], "no host");
    }
}
