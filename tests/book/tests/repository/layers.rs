//! Imports between the modules of lock-core point one way.
use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

use crate::{project, read};

/// A module may import those after it. The comment in lock-core's `lib.rs` says what each is for.
const LAYERS: [&str; 22] = [
    "unstable",
    "internal",
    "test_locks",
    "primitives",
    "migration",
    "client",
    "keeper",
    "ticket",
    "takeover",
    "lifecycle",
    "lease",
    "telemetry",
    "backend",
    "retry",
    "url",
    "clock",
    "name",
    "owner",
    "token",
    "error",
    "loss_reason",
    "base",
];

#[test]
fn the_modules_of_lock_core_import_only_from_lower_layers() {
    let root = project("lock-core/src");
    let module_of_export = exports(&read("lock-core/src/lib.rs"));
    let mut imports = 0;
    for file in source_files(&root) {
        let path = file.strip_prefix(&root).unwrap().with_extension("");
        let is_test = path.iter().any(|part| part == "tests");
        if is_test || path == Path::new("lib") {
            continue;
        }
        let module = path.iter().next().unwrap().to_str().unwrap();
        for name in imported_names(&fs::read_to_string(&file).unwrap()) {
            let imported = module_of_export.get(&name).unwrap_or(&name);
            assert!(
                layer(imported) >= layer(module),
                "{} imports {name} from the higher layer {imported}",
                file.display()
            );
            imports += 1;
        }
    }
    assert!(imports > 100, "only {imports} imports were recognized");
}

fn layer(module: &str) -> usize {
    LAYERS.iter().position(|layer| *layer == module).unwrap_or_else(|| panic!("add `{module}` to LAYERS"))
}

fn source_files(directory: &Path) -> Vec<PathBuf> {
    let mut files = Vec::new();
    for entry in fs::read_dir(directory).unwrap() {
        let path = entry.unwrap().path();
        if path.is_dir() {
            files.extend(source_files(&path));
        } else if path.extension().is_some_and(|extension| extension == "rs") {
            files.push(path);
        }
    }
    files
}

/// Returns the module of each name that the crate's root re-exports.
fn exports(root_source: &str) -> BTreeMap<String, String> {
    let mut modules = BTreeMap::new();
    for statement in root_source.split("pub use ").skip(1) {
        let (module, items) = statement.split_once("::").unwrap();
        for name in first_segments(items) {
            modules.insert(name, module.to_owned());
        }
    }
    modules
}

/// Returns the modules and re-exports that follow `crate::` in `source`, outside its comments and unit tests.
fn imported_names(source: &str) -> Vec<String> {
    let lines = source.lines().take_while(|line| *line != "mod tests {");
    let code = String::from_iter(lines.filter(|line| !line.trim_start().starts_with("//")));
    code.split("crate::").skip(1).flat_map(first_segments).collect()
}

/// Returns `a` for a text that starts with `a::b`, and `a` and `c` for one that starts with `{a::b, c}`.
fn first_segments(text: &str) -> Vec<String> {
    let paths = match text.strip_prefix('{') {
        Some(list) => list.split_once('}').unwrap().0.split(',').collect(),
        None => vec![text],
    };
    let first_word =
        |path: &str| String::from_iter(path.trim().chars().take_while(|c| c.is_alphanumeric() || *c == '_'));
    paths.into_iter().map(first_word).filter(|word| !word.is_empty()).collect()
}
