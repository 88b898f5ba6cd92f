//! Checks the rules of the manual's parts.
use crate::markdown::{pages, read, table};
use crate::reference::backends;

pub(crate) async fn every_page_is_in_the_folder_of_its_part() {
    let summary = read("docs/SUMMARY.md");
    let parts = Vec::from_iter(summary.split("\n# ").skip(1).map(|part| part.split_once('\n').unwrap()));
    assert_eq!(Vec::from_iter(parts.iter().map(|(title, _)| *title)), ["Guide", "Backends", "Reference", "Internals"]);
    for (title, list) in parts {
        for line in list.trim().lines() {
            assert!(line.contains(&format!("]({}/", title.to_lowercase())), "{title}: {line}");
        }
    }
}

pub(crate) async fn every_backends_page_has_the_same_sections() {
    for scheme in backends() {
        let page = read(&format!("docs/backends/{}.md", scheme.name()));
        let sections = Vec::from_iter(page.lines().filter_map(|line| line.strip_prefix("## ")));
        let expected = ["Guarantees", "URL and options", "Permissions", "Limits", "Cleanup"];
        assert_eq!(sections, expected, "{}", scheme.name());
    }
}

pub(crate) async fn only_the_compatibility_pages_name_older_releases_or_link_to_upgrades() {
    let rows = table("reference/compatibility.md", "Releases", "version");
    let releases = Vec::from_iter(rows.iter().map(|row| row[1].as_str()).filter(|commit| *commit != "the main branch"));
    assert!(!releases.is_empty());
    let exempt = ["reference/compatibility.md", "reference/upgrading.md"];
    let others = pages().into_iter().filter(|page| !exempt.contains(&page.as_str())).map(|page| format!("docs/{page}"));
    for page in others.chain(["README.md".into(), "CONTRIBUTING.md".into()]) {
        let text = read(&page);
        assert_eq!(releases.iter().find(|release| text.contains(**release)), None, "{page}");
        assert!(!text.contains("upgrading.md"), "{page} sends a new user to the steps for old releases");
    }
}
