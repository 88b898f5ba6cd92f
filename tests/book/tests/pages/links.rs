//! Checks that each page is in the table of contents, and that each link has a target.
use std::collections::{BTreeMap, BTreeSet};

use pulldown_cmark::{Event, Options, Parser, Tag, TagEnd};

use crate::markdown::{pages, project, read};

/// The links of a page, and the anchors that links can name.
#[derive(Default)]
struct Links {
    targets: Vec<String>,
    anchors: BTreeSet<String>,
}

impl Links {
    fn of(path: &str) -> Self {
        let mut links = Self::default();
        let mut heading = String::new();
        let mut custom_anchor = None;
        let as_mdbook = Options::ENABLE_TABLES | Options::ENABLE_SMART_PUNCTUATION | Options::ENABLE_HEADING_ATTRIBUTES;
        for event in Parser::new_ext(&read(path), as_mdbook) {
            match event {
                Event::Start(Tag::Link { dest_url, .. } | Tag::Image { dest_url, .. }) => {
                    links.targets.push(dest_url.into_string());
                }
                Event::Html(html) | Event::InlineHtml(html) => {
                    assert!(!html.contains("href=") && !html.contains("src="), "{path}: use a Markdown link: {html}");
                }
                Event::Start(Tag::Heading { id, .. }) => {
                    heading.clear();
                    custom_anchor = id.map(|id| id.into_string());
                }
                Event::Text(text) | Event::Code(text) => heading += &text,
                Event::End(TagEnd::Heading(_)) => {
                    links.anchors.insert(custom_anchor.take().unwrap_or_else(|| anchor(&heading)));
                }
                _ => {}
            }
        }
        links
    }
}

/// Returns the anchor that mdBook gives to the first heading with this text.
fn anchor(heading: &str) -> String {
    heading.to_lowercase().replace(' ', "-").replace(|c: char| !c.is_alphanumeric() && !"-_".contains(c), "")
}

/// Returns the path below `docs/` of a `file` that `page` links to.
fn resolve(page: &str, file: &str) -> String {
    if file.is_empty() {
        return page.to_owned();
    }
    let mut path = Vec::from_iter(page.split('/'));
    path.pop();
    for segment in file.split('/') {
        if segment == ".." {
            assert!(path.pop().is_some(), "{page} links to {file}, which is outside the book");
        } else {
            path.push(segment);
        }
    }
    path.join("/")
}

pub(crate) async fn every_page_is_in_the_summary() {
    assert_eq!(BTreeSet::from_iter(Links::of("docs/SUMMARY.md").targets), pages());
}

pub(crate) async fn every_link_has_a_target() {
    let book = BTreeMap::from_iter(pages().into_iter().map(|page| (page.clone(), Links::of(&format!("docs/{page}")))));
    assert!(book.len() > 20, "the book has {} pages", book.len());
    // `link` is relative to the page `from`, and `source` names the file that contains it.
    let check = |source: &str, from: &str, link: &str| {
        let (file, anchor) = link.split_once('#').unwrap_or((link, ""));
        let file = resolve(from, file);
        assert!(project(&format!("docs/{file}")).is_file(), "{source} links to {link}, but the book has no such file");
        let has_anchor = anchor.is_empty() || book.get(&file).is_some_and(|links| links.anchors.contains(anchor));
        assert!(has_anchor, "{source} links to {link}, but that page has no such heading");
    };
    for (page, links) in &book {
        for link in links.targets.iter().filter(|link| !link.starts_with("https://")) {
            let has_no_page = link.contains("README.md") || link.contains("SUMMARY.md");
            assert!(!has_no_page, "{page} links to {link}, for which mdBook builds no page of that name");
            check(page, page, link);
        }
    }
    for page in [
        "README.md",
        "CONTRIBUTING.md",
        "CHANGELOG.md",
        "examples/operator/README.md",
        "examples/orders/README.md",
        "tests/README.md",
        "tests/field-cases.md",
    ] {
        let targets = Links::of(page).targets;
        let in_book = targets.iter().filter_map(|link| link.trim_start_matches("../").strip_prefix("docs/"));
        in_book.for_each(|link| check(page, "README.md", link));
    }
    let settings: toml::Table = read("docs/book.toml").parse().unwrap();
    for (old, new) in settings["output"]["html"]["redirect"].as_table().unwrap() {
        let old = old[1..].replace(".html", ".md");
        check("book.toml", &old, &new.as_str().unwrap().replace(".html", ".md"));
        let (page, anchor) = old.split_once('#').unwrap_or((&old, ""));
        let is_in_use = book.get(page).is_some_and(|links| anchor.is_empty() || links.anchors.contains(anchor));
        assert!(!is_in_use, "book.toml redirects {old}, which exists");
    }
}
