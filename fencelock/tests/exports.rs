//! An application or a backend that depends only on `fencelock` can name every public item.
use std::collections::BTreeSet;
use std::fs;
use std::path::Path;

/// Returns the words of the `pub use` statements in `source`.
fn exports(source: &str) -> BTreeSet<&str> {
    let mut words = BTreeSet::new();
    for rest in source.split("pub use ").skip(1) {
        let Some((statement, _)) = rest.split_once(';') else { continue };
        let Some((_, items)) = statement.split_once("::") else { continue };
        words.extend(items.split(['{', '}', ',', ' ', '\n']).filter(|word| !word.is_empty()));
    }
    words
}

#[test]
fn the_core_and_config_items_are_re_exported_unless_deprecated_or_hidden() {
    let core = exports(include_str!("../../lock-core/src/lib.rs"));
    let config = exports(include_str!("../../lock-config/src/lib.rs"));
    let facade = exports(include_str!("../src/lib.rs"));
    let missing = Vec::from_iter(core.union(&config).filter(|name| !facade.contains(*name)));
    assert_eq!(missing, [&"Ceiling", &"ResolvedOptions"]);
    assert!(!facade.contains("unstable"));
}

/// The docs of this crate include those of the crates below it, whose names a user of `fencelock` cannot use.
#[test]
fn the_examples_in_the_api_docs_use_fencelock_paths() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("..");
    let crates = include_str!("../Cargo.toml").lines().filter(|line| line.starts_with("lock-"));
    let crates = Vec::from_iter(crates.map(|line| line.split([' ', '.']).next().unwrap()));
    let mut paths = Vec::from_iter(crates.iter().map(|name| root.join(name).join("src")));
    let mut visible_lines = 0;
    while let Some(path) = paths.pop() {
        if path.is_dir() {
            paths.extend(fs::read_dir(path).unwrap().map(|entry| entry.unwrap().path()));
            continue;
        }
        // These two front pages are not included.
        if path.ends_with("lock-core/src/lib.rs") || path.ends_with("lock-config/src/lib.rs") {
            continue;
        }
        let source = fs::read_to_string(&path).unwrap();
        let lines = source.lines().map(str::trim_start);
        let docs = Vec::from_iter(lines.filter_map(|line| line.strip_prefix("///").or(line.strip_prefix("//!"))));
        let docs = docs.join("\n");
        let examples = docs.split("```").skip(1).step_by(2);
        for line in examples.flat_map(str::lines).filter(|line| !line.trim_start().starts_with("# ")) {
            let has_inner_path = crates.iter().any(|name| line.contains(&format!("{}::", name.replace('-', "_"))));
            assert!(!has_inner_path, "{}: {line}", path.display());
            visible_lines += 1;
        }
    }
    assert!(visible_lines > 100, "only {visible_lines} lines were checked");
}
