//! Checks that each code block has a test, and that each link has a target.
use std::collections::{BTreeMap, BTreeSet};
use std::fs;

use mdbook_driver::MDBook;

use crate::markdown::{Code, code, pages, project, read};
use crate::quotes::is_quote;
use crate::secured::{CONNECT, PERMISSIONS};

/// The page, section and language of the blocks that a dedicated test runs.
const DEDICATED: &[(&str, &str, &[&str])] = &[
    ("configuration.md", "Fields", &["sh", "toml"]),
    ("conformance.md", "Testing a service", &["yaml"]),
    ("etcd.md", CONNECT, &["sh"]),
    ("etcd.md", PERMISSIONS, &["sh"]),
    ("fault-injection.md", "Reproducing the results", &["sh"]),
    ("fencing.md", "Redis", &["lua"]),
    ("fencing.md", "SQL databases", &["sql"]),
    ("fencing.md", "Shared locks", &["sql"]),
    ("migration.md", "Between backends", &["toml"]),
    ("migration.md", "SET NX", &["sh"]),
    ("migration.md", "redis-py", &["python", "sh"]),
    ("migration.md", "flock", &["sh"]),
    ("migration.md", "consul lock", &["sh"]),
    ("migration.md", "etcdctl lock", &["sh"]),
    ("migration.md", "Curator", &["java", "sh"]),
    ("migration.md", "kazoo", &["python", "sh"]),
    ("operations.md", "Force-releasing a lock", &["sh"]),
    ("postgres.md", CONNECT, &["sh"]),
    ("postgres.md", PERMISSIONS, &["sh"]),
    ("recipes.md", "cron", &["crontab"]),
    ("recipes.md", "systemd", &["ini"]),
    ("recipes.md", "Kubernetes", &["yaml"]),
    ("redis-cluster.md", "Connect to a cluster", &["sh"]),
    ("redis-cluster.md", PERMISSIONS, &["sh"]),
    ("redis-sentinel.md", "Connect through Sentinel", &["sh"]),
    ("redis-sentinel.md", PERMISSIONS, &["sh"]),
    ("redis.md", CONNECT, &["sh"]),
    ("redis.md", PERMISSIONS, &["sh"]),
    ("redlock.md", CONNECT, &["sh"]),
    ("zookeeper.md", CONNECT, &["sh"]),
    ("zookeeper.md", PERMISSIONS, &["sh"]),
];

pub(crate) fn has_dedicated_test(page: &str, code: &Code) -> bool {
    DEDICATED.iter().any(|(listed, section, languages)| {
        *listed == page && *section == code.section && languages.contains(&code.language.as_str())
    })
}

pub(crate) async fn every_piece_of_code_is_run() {
    for page in pages() {
        for code in code(&page) {
            let is_run = match code.language.as_str() {
                // A diagram and a synopsis.
                "text" => matches!(page.as_str(), "architecture.md" | "lockctl.md"),
                "rust" | "rust,no_run" | "sh" => true,
                _ => is_quote(&page, &code) || has_dedicated_test(&page, &code),
            };
            assert!(is_run, "{page}: no test runs this {}:\n{}", code.language, code.text);
        }
    }
}

/// What a page of the site links to, and what can be linked to there.
#[derive(Default)]
struct Links {
    from: Vec<String>,
    to: BTreeSet<String>,
}

/// The values of an attribute in HTML.
fn values<'a>(html: &'a str, attribute: &str) -> impl Iterator<Item = &'a str> {
    let start = format!(" {attribute}=\"");
    html.match_indices(&start)
        .map(|(at, start)| html[at + start.len()..].split('"').next().unwrap())
        .collect::<Vec<_>>()
        .into_iter()
}

/// What mdBook makes of a page's name.
fn shown(page: &str) -> String {
    page.replace("README.md", "index.md").replace(".md", ".html")
}

pub(crate) async fn every_link_leads_somewhere() {
    let site = tempfile::tempdir().unwrap();
    let mut book = MDBook::load(project("docs")).unwrap();
    book.config.build.build_dir = site.path().to_owned();
    book.build().unwrap();

    let mut links = BTreeMap::new();
    for page in pages() {
        let shown = shown(&page);
        let html = fs::read_to_string(site.path().join(&shown))
            .unwrap_or_else(|_| panic!("docs/SUMMARY.md does not have {page}"));
        let text = html.split_once("<main>").unwrap().1.split_once("</main>").unwrap().0;
        let from = values(text, "href").chain(values(text, "src")).map(str::to_owned).collect();
        links.insert(shown, Links { from, to: values(text, "id").map(str::to_owned).collect() });
    }
    assert!(links.len() > 20, "the book has {} pages", links.len());
    // The pages outside of the book lead into it.
    for page in ["README.md", "CONTRIBUTING.md", "CHANGELOG.md"] {
        let from = read(page).split("](docs/").skip(1).map(|rest| shown(rest.split(')').next().unwrap())).collect();
        links.insert(page.to_owned(), Links { from, ..Links::default() });
    }
    for (page, Links { from, .. }) in &links {
        for link in from.iter().filter(|link| !link.starts_with("https://")) {
            let (file, place) = link.split_once('#').unwrap_or((link, ""));
            let file = if file.is_empty() { page } else { file };
            assert!(site.path().join(file).is_file(), "{page} links to {link}, and there is no such file in the book");
            let leads_there = place.is_empty() || links.get(file).is_some_and(|links| links.to.contains(place));
            assert!(leads_there, "{page} links to {link}, and there is no such heading");
        }
    }
}
