//! Runs the commands in `interface_<release>.toml`.
use lock_matrix::{Deployment, Kind};
use serde::Deserialize;
use serde_json::Value;

use crate::support::shell::Shell;
use crate::support::version::Version;

#[derive(Deserialize)]
struct Interface {
    /// The start of each script.
    prelude: String,
    check: Vec<Check>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Check {
    /// Runs in an empty directory, with its own file locks.
    script: String,
    /// Whether the script gets the URL of a new Redis server as `$1`.
    #[serde(default)]
    needs_redis: bool,
    #[serde(default)]
    status: i32,
    /// A regular expression for the whole output.
    output: Option<String>,
    /// The [shape](has_shape) of the output.
    json: Option<String>,
}

/// The lockctl of `version` has the interface of `release`.
pub(crate) async fn is_kept(release: &str, version: Version) {
    let path = format!("{}/tests/compat/interface_{release}.toml", env!("CARGO_MANIFEST_DIR"));
    let interface: Interface = toml::from_str(&std::fs::read_to_string(path).unwrap()).unwrap();
    for Check { script, needs_redis, status, output, json } in interface.check {
        let redis = if needs_redis { Some(Deployment::start(Kind::Redis).await) } else { None };
        let url = redis.as_ref().map(Deployment::url).unwrap_or_default();
        let (actual, printed) = Shell::with_lockctl(version).run(&(interface.prelude.clone() + &script), &url).await;
        assert_eq!(actual, status, "{script}: {printed}");
        if let Some(pattern) = output {
            let is_match = regex::Regex::new(&format!("(?s)^{pattern}$")).unwrap().is_match(printed.trim_end());
            assert!(is_match, "{script}: expected {pattern}, found {printed}");
        }
        if let Some(shape) = json {
            let json = without_portable_warning(&printed);
            let value = serde_json::from_str(json).unwrap_or_else(|error| panic!("{script}: {error}: {printed}"));
            let shape: Value = serde_json::from_str(&shape).unwrap();
            assert!(has_shape(&value, &shape), "{script}: expected {shape:#}, found {printed}");
        }
    }
}

/// Removes the warning that a force-release prints with the portable code, whose holders poll.
fn without_portable_warning(printed: &str) -> &str {
    match printed.split_once('\n') {
        Some((first, rest)) if cfg!(fencelock_portable) && first.contains("does not notify a former holder") => rest,
        _ => printed,
    }
}

/// In `shape`, `""` stands for any string, and `0` for any unsigned integer. `value` may have more fields and more
/// elements, but an empty array has to be empty.
fn has_shape(value: &Value, shape: &Value) -> bool {
    match (value, shape) {
        (Value::Object(fields), Value::Object(shapes)) => {
            shapes.iter().all(|(name, shape)| fields.get(name).is_some_and(|value| has_shape(value, shape)))
        }
        (Value::Array(values), Value::Array(shapes)) if !shapes.is_empty() => {
            shapes.iter().all(|shape| values.iter().any(|value| has_shape(value, shape)))
        }
        _ if shape == "" => value.is_string(),
        _ if shape == 0 => value.is_u64(),
        _ => value == shape,
    }
}
