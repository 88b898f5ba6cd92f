//! Code that a page quotes from a file whose tests run it.
use crate::markdown::{Code, code, pages, read};

const SOURCES: &[&str] = &[
    "tests/pgtable/examples/compare.rs",
    "tests/pgtable/schema.sql",
    "tests/pgtable/src/lib.rs",
    "tests/pgtable/src/main.rs",
    "tests/pgtable/tests/conformance.rs",
    "tests/book/tests/pages/fencing/zookeeper.rs",
    "tests/book/tests/pages/other_tools.rs",
    "tests/book/tests/pages/upgrade.rs",
    "tests/lints/clippy.toml",
    "tests/lints/src/lib.rs",
    "tests/third-party/lock-sqlite/Cargo.toml",
    "tests/third-party/lock-sqlite/tests/conformance.rs",
];

pub(crate) fn is_quote(page: &str, code: &Code) -> bool {
    match code.language.as_str() {
        "rust,ignore" => true,
        "toml" => page == "reference/conformance-suite.md" || page == "guide/testing-your-code.md",
        "sql" => page == "backends/writing-a-backend.md",
        _ => false,
    }
}

/// Returns the lines of a piece of code, without their common indentation.
fn lines(code: &str) -> Vec<&str> {
    let indent = |line: &str| line.len() - line.trim_start().len();
    let common = code.lines().filter(|line| !line.trim().is_empty()).map(indent).min().unwrap_or_default();
    code.lines().map(|line| line.get(common..).unwrap_or_default()).collect()
}

fn is_in(quote: &str, source: &str) -> bool {
    let quote = lines(quote);
    let source: Vec<_> = source.lines().collect();
    source.windows(quote.len()).any(|window| lines(&window.join("\n")) == quote)
}

pub(crate) async fn what_is_quoted_is_in_a_file_of_this_project() {
    let sources: Vec<_> = SOURCES.iter().map(|file| read(file)).collect();
    for page in pages() {
        for quote in code(&page).into_iter().filter(|code| is_quote(&page, code)) {
            let is_quoted = sources.iter().any(|source| is_in(&quote.text, source));
            assert!(is_quoted, "{page} shows code that is in none of {SOURCES:?}:\n{}", quote.text);
        }
    }
}

/// The pages that a new user sees first show the handler and the shutdown that `tests/handlers` runs in real servers.
pub(crate) async fn the_first_example_is_the_tested_handler() {
    let server = read("tests/handlers/src/main.rs");
    for page in ["../README.md", "../fencelock/README.md", "guide/getting-started.md"] {
        let example = code(page).into_iter().find(|code| code.language.starts_with("rust")).unwrap().text;
        let statements = Vec::from_iter(example.lines().map(|line| line.split(" //").next().unwrap()));
        let handler = statements.iter().skip_while(|line| !line.starts_with("async fn pay(")).skip(1);
        let handler = Vec::from_iter(handler.copied().take_while(|line| *line != "}")).join("\n");
        assert!(handler.contains("guard.spawn(") && is_in(&handler, &server), "{page}:\n{handler}");
        assert!(example.contains("locks.drain("), "{page}");
    }
}
