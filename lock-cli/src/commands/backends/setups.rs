//! `lockctl backends --require`: prints a configuration for each setup that meets some requirements.
use humantime::format_duration;
use lock_config::Schemes;
use lock_config::unstable::{self, Setup};
use lock_core::Scope;
use serde_json::{Value, json};

use crate::exit::{Failure, Status, log_message};
use crate::layout::wrap;
use crate::output::{print, print_json};

const COMMENT: &str = "# ";

pub(crate) fn setups(texts: &[String], schemes: &Schemes, as_json: bool, width: usize) -> Result<Status, Failure> {
    let requirements = Vec::from_iter(texts.iter().map(|text| text.trim()));
    let setups =
        unstable::setups(schemes, &requirements).map_err(|error| Failure::new(Status::USAGE, error.to_string()))?;
    if as_json {
        print_json(&setups.iter().map(to_json).collect::<Value>())?;
    } else {
        let mut blocks = Vec::from_iter(setups.iter().map(|setup| to_toml(setup, &requirements, width)));
        if blocks.len() > 1 {
            blocks.insert(0, comment("Copy one of these into a file such as locks.toml, and adjust its URL.", width));
        }
        print(&blocks.join("\n"))?;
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

fn to_toml(setup: &Setup, requirements: &[&str], width: usize) -> String {
    let mut text = match setup.scope {
        Scope::Network => comment(&setup.name, width),
        scope => comment(&format!("{}, for one {scope} only", setup.name), width),
    };
    if !setup.conditions.is_empty() {
        text += &comment(&format!("needs: {}", setup.conditions.join("; ")), width);
    }
    text += &format!("[locks]\nurl = {}\n", quoted(&setup.url));
    if let Some(delay) = setup.takeover_delay {
        text += &format!("takeover_delay = \"{}\"  # also the maximum TTL\n", format_duration(delay));
    }
    let requirements = Vec::from_iter(requirements.iter().map(|requirement| quoted(requirement)));
    text + &format!("require = [{}]\n", requirements.join(", "))
}

fn comment(text: &str, width: usize) -> String {
    let wrapped = wrap("", text, Some(width.saturating_sub(COMMENT.len())));
    wrapped.lines().map(|line| format!("{COMMENT}{line}\n")).collect()
}

/// Returns `text` as a JSON string, which is also a string in TOML.
fn quoted(text: &str) -> String {
    Value::from(text).to_string()
}
