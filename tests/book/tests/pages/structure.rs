//! Checks the rules of the manual's three parts.
use crate::markdown::{pages, read};
use crate::reference::backends;

/// Returns the number of words on the pages of one part, counted as by `wc -w`.
fn words_in(part: &str) -> usize {
    let summary = read("docs/SUMMARY.md");
    let list = summary.split("# ").find(|list| list.starts_with(part)).unwrap();
    let pages = list.lines().filter_map(|line| line.split_once("](")?.1.strip_suffix(')'));
    pages.map(|page| read(&format!("docs/{page}")).split_whitespace().count()).sum()
}

pub(crate) async fn the_guide_and_the_reference_stay_short() {
    // The introduction is listed under the title.
    let guide = words_in("Summary") + words_in("Guide");
    let reference = words_in("Reference");
    assert!(guide <= 7_000 && guide + reference <= 25_000, "{guide} words in the guide, {reference} in the reference");
}

pub(crate) async fn every_backends_page_has_the_same_sections() {
    for scheme in backends() {
        let page = read(&format!("docs/{}.md", scheme.name()));
        let sections = Vec::from_iter(page.lines().filter_map(|line| line.strip_prefix("## ")));
        assert_eq!(sections, ["Guarantees", "URL and options", "Permissions", "Limits"], "{}", scheme.name());
    }
}

pub(crate) async fn only_the_compatibility_page_names_older_releases() {
    let compatibility = read("docs/compatibility.md");
    let releases = Vec::from_iter(compatibility.lines().filter_map(|line| line.strip_prefix("## Upgrading from ")));
    assert!(!releases.is_empty());
    let others = pages().into_iter().filter(|page| page != "compatibility.md").map(|page| format!("docs/{page}"));
    for page in others.chain(["README.md".into(), "CONTRIBUTING.md".into()]) {
        let text = read(&page);
        assert_eq!(releases.iter().find(|release| text.contains(**release)), None, "{page}");
    }
}
