//! An application or a backend that depends only on `fencelock` can name every public item.
use std::collections::BTreeSet;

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
