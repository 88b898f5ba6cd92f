//! `lockctl backends --require`: lists the setups that meet some requirements.
use lock_config::Schemes;
use lock_config::unstable::{self, Setup};
use serde_json::{Value, json};

use crate::exit::{Failure, Status, log_message};
use crate::layout::wrap;
use crate::output::{print, print_json, terminal_width};

pub(crate) fn setups(requirements: &[String], schemes: &Schemes, as_json: bool) -> Result<Status, Failure> {
    let requirements = Vec::from_iter(requirements.iter().map(|text| text.trim()));
    let setups =
        unstable::setups(schemes, &requirements).map_err(|error| Failure::new(Status::USAGE, error.to_string()))?;
    if as_json {
        print_json(&setups.iter().map(to_json).collect::<Value>())?;
    } else {
        print(&Vec::from_iter(setups.iter().map(to_text)).join("\n"))?;
    }
    if setups.is_empty() {
        log_message(format_args!("no setup meets all of {}", requirements.join(", ")));
        return Ok(Status::WARNED);
    }
    Ok(Status::DONE)
}

fn to_json(setup: &Setup) -> Value {
    json!({
        "scheme": setup.scheme,
        "setup": setup.name,
        "url": setup.url,
        "conditions": setup.conditions,
        "needs_takeover_delay": setup.needs_takeover_delay,
    })
}

fn to_text(setup: &Setup) -> String {
    let mut text = format!("{}\n  {}\n", setup.name, setup.url);
    if !setup.conditions.is_empty() {
        text += &wrap("  needs: ", &setup.conditions.join("; "), terminal_width());
    }
    text
}
