//! Compares the manual's reference tables with what the code accepts and returns.
use std::collections::BTreeSet;
use std::fs;
use std::path::Path;

use lock_config::{LockConfig, Scheme, Schemes};
use serde_json::{Value, json};

use crate::markdown::{only, project, read, table};
use crate::terminal::Terminal;

type Names = BTreeSet<String>;

/// Returns the names in the first column of a table, each without an example value or the rest of a URL.
fn documented(page: &str, section: &str, header: &str, end_of_name: Option<char>) -> Names {
    let rows = table(page, section, header);
    let entries = rows.iter().flat_map(|row| row[0].split(", "));
    entries.map(|entry| entry.split(|sign| Some(sign) == end_of_name).next().unwrap().to_owned()).collect()
}

/// Returns the valid values that the error for an invalid configuration lists.
fn expected_by(schemes: &Schemes, config: Value) -> Names {
    let config: LockConfig = serde_json::from_value(config).unwrap();
    let error = schemes.builder(config).unwrap_err().to_string();
    let (_, list) = error.split_once("expected one of ").unwrap_or_else(|| panic!("no list in {error:?}"));
    list.split(", ").map(str::to_owned).collect()
}

fn fields() -> Names {
    expected_by(&Schemes::builtin(), json!({ "url": "memory:", "unknown": 1 }))
}

/// Returns the schemes that have a page.
pub(crate) fn backends() -> Vec<Scheme> {
    Schemes::builtin().iter().filter(|scheme| scheme.name() != "memory").cloned().collect()
}

fn names_of(scheme: &Scheme) -> Names {
    expected_by(&Schemes::empty().with_scheme(scheme.clone()), json!("unknown:"))
}

fn options_of(scheme: &Scheme) -> Names {
    let schemes = Schemes::builtin();
    let mut options = Names::new();
    for name in names_of(scheme) {
        let rest = match name.split_once('+') {
            Some((_, "unix")) => ":///socket",
            Some((_, "sentinel")) => "://host/service",
            _ => &scheme.example()[scheme.name().len()..],
        };
        options.extend(expected_by(&schemes, json!(format!("{name}{rest}?unknown=1"))));
    }
    options
}

/// Reads the variants of a non-exhaustive enum from its source, since code outside its crate cannot list them.
fn variants(file: &str, name: &str) -> Names {
    let source = read(file);
    let (_, body) = source.split_once(&format!("pub enum {name} {{\n")).unwrap();
    let lines = body.lines().take_while(|line| *line != "}").map(str::trim);
    lines.filter(|line| line.starts_with(char::is_uppercase)).map(|line| line.replace(',', "")).collect()
}

pub(crate) fn features() -> Names {
    let manifest: toml::Table = read("fencelock/Cargo.toml").parse().unwrap();
    manifest["features"].as_table().unwrap().keys().cloned().collect()
}

pub(crate) async fn every_scheme_and_url_option_is_on_its_backends_page() {
    for scheme in backends() {
        let page = format!("backends/{}.md", scheme.name());
        assert_eq!(documented(&page, "URL and options", "URL", Some(':')), names_of(&scheme), "{page}");
        assert_eq!(documented(&page, "URL and options", "option", Some('=')), options_of(&scheme), "{page}");
    }
}

pub(crate) async fn every_configuration_field_is_documented_and_in_the_example() {
    assert_eq!(documented("reference/configuration.md", "Fields", "field", None), fields());
    let examples =
        [only("reference/configuration.md", "Fields", "toml"), only("guide/migration.md", "Between backends", "toml")];
    let examples = examples.map(|example| example.parse::<toml::Table>().unwrap());
    let shown = examples.iter().flat_map(|example| example["locks"].as_table().unwrap().keys().cloned());
    assert_eq!(Names::from_iter(shown), fields());
}

pub(crate) async fn every_requirement_is_documented() {
    let requirements = expected_by(&Schemes::builtin(), json!({ "url": "memory:", "require": "unknown" }));
    assert_eq!(documented("backends/guarantees.md", "Requiring a guarantee", "requirement", None), requirements);
}

pub(crate) async fn every_cargo_feature_is_documented() {
    assert_eq!(documented("reference/configuration.md", "Cargo features", "feature", None), features());
}

pub(crate) async fn every_error_kind_and_loss_reason_is_documented() {
    let kinds = variants("lock-core/src/error.rs", "ErrorKind");
    assert_eq!(documented("reference/errors.md", "Error kinds", "kind", None), kinds);
    let reasons = variants("lock-core/src/loss_reason.rs", "LossReason");
    assert_eq!(documented("reference/errors.md", "Loss reasons", "reason", None), reasons);
}

pub(crate) async fn every_exit_status_is_documented() {
    let source = read("lock-cli/src/exit.rs");
    let constants = source.lines().filter_map(|line| line.split_once(": Self = Self(")?.1.strip_suffix(");"));
    // These have no constant: the test harness chooses the first two, and the last depends on the signal.
    let statuses = constants.clone().chain(["2", "101", "128 + n"]).map(str::to_owned).collect();
    assert_eq!(documented("reference/lockctl.md", "Exit statuses", "status", None), statuses);

    let manual = Terminal::for_code("").await.run("sh", "lockctl man run").await.expect_success();
    for status in constants.filter(|status| *status != "0") {
        assert!(manual.contains(&format!(" {status}  ")), "the man page lacks {status}:\n{manual}");
    }
}

/// Returns the source below `path` without comments and unit tests, and with continued string literals joined.
fn source_in(path: &Path) -> String {
    if path.is_dir() {
        return fs::read_dir(path).unwrap().map(|entry| source_in(&entry.unwrap().path())).collect();
    }
    let source = fs::read_to_string(path).unwrap();
    let lines = source.lines().map(str::trim).take_while(|line| *line != "mod tests {");
    Vec::from_iter(lines.filter(|line| !line.starts_with("//"))).join("\n").replace("\\\n", "")
}

pub(crate) async fn every_message_in_troubleshooting_is_in_the_source() {
    let backends = backends();
    let crates = backends.iter().map(Scheme::name).chain(["cli", "config", "core", "fence", "net"]);
    let paths = crates.map(|name| format!("lock-{name}/src")).chain(["lock-etcd/protoc-check".into()]);
    let source = String::from_iter(paths.map(|path| source_in(&project(&path))));
    for message in documented("reference/troubleshooting.md", "Messages", "the message contains", None) {
        assert!(source.contains(&message), "no message contains {message:?}");
    }
}
