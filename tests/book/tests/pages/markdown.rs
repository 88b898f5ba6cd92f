//! Reads the code blocks and tables of the manual's pages.
use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

use pulldown_cmark::{CodeBlockKind, Event, Options, Parser, Tag, TagEnd};

/// A code block.
#[derive(Clone, Debug)]
pub(crate) struct Code {
    pub(crate) language: String,
    pub(crate) text: String,
    /// The heading above it.
    pub(crate) section: String,
}

struct Table {
    section: String,
    /// The text of each cell, starting with the header row.
    rows: Vec<Vec<String>>,
}

/// Returns the path of a file of this project.
pub(crate) fn project(path: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../..").join(path)
}

pub(crate) fn read(path: &str) -> String {
    fs::read_to_string(project(path)).unwrap_or_else(|error| panic!("{path}: {error}"))
}

/// Returns the paths of all pages below `docs/`, without the table of contents.
pub(crate) fn pages() -> BTreeSet<String> {
    let mut pages = BTreeSet::new();
    let mut folders = vec![PathBuf::new()];
    while let Some(folder) = folders.pop() {
        for entry in fs::read_dir(project("docs").join(&folder)).unwrap().map(Result::unwrap) {
            let path = folder.join(entry.file_name());
            if entry.path().is_dir() {
                folders.push(path);
            } else if path.extension().is_some_and(|extension| extension == "md") {
                pages.insert(path.display().to_string());
            }
        }
    }
    pages.remove("SUMMARY.md");
    pages
}

struct Page {
    blocks: Vec<Code>,
    tables: Vec<Table>,
}

fn parse(page: &str) -> Page {
    let markdown = read(&format!("docs/{page}"));
    let mut blocks = Vec::new();
    let mut tables = Vec::new();
    let mut section = String::new();
    let mut language = String::new();
    let mut text = String::new();
    for event in Parser::new_ext(&markdown, Options::ENABLE_TABLES) {
        match event {
            Event::Text(more) | Event::Code(more) => text += &more,
            Event::Start(Tag::Heading { .. } | Tag::TableCell) => text.clear(),
            Event::End(TagEnd::Heading(_)) => section.clone_from(&text),
            Event::Start(Tag::CodeBlock(kind)) => {
                let CodeBlockKind::Fenced(fence) = kind else { panic!("{page}: a code block has no language") };
                language = fence.to_string();
                text.clear();
            }
            Event::End(TagEnd::CodeBlock) => {
                blocks.push(Code { language: language.clone(), text: text.clone(), section: section.clone() });
            }
            Event::Start(Tag::Table(_)) => tables.push(Table { section: section.clone(), rows: Vec::new() }),
            Event::Start(Tag::TableHead | Tag::TableRow) => tables.last_mut().unwrap().rows.push(Vec::new()),
            Event::End(TagEnd::TableCell) => tables.last_mut().unwrap().rows.last_mut().unwrap().push(text.clone()),
            _ => {}
        }
    }
    Page { blocks, tables }
}

/// Returns the code blocks of a page, in order.
pub(crate) fn code(page: &str) -> Vec<Code> {
    parse(page).blocks
}

/// Returns the text of the code blocks in one section and language.
pub(crate) fn blocks(page: &str, section: &str, language: &str) -> Vec<String> {
    let blocks = code(page).into_iter().filter(|code| code.section == section && code.language == language);
    blocks.map(|code| code.text).collect()
}

/// Returns the only code block in one section and language.
pub(crate) fn only(page: &str, section: &str, language: &str) -> String {
    let mut blocks = blocks(page, section, language);
    assert_eq!(blocks.len(), 1, "{page}, {section}: {blocks:#?}");
    blocks.remove(0)
}

/// Returns the rows of the table in `section` whose first column has this header.
pub(crate) fn table(page: &str, section: &str, header: &str) -> Vec<Vec<String>> {
    let table = parse(page).tables.into_iter().find(|table| table.section == section && table.rows[0][0] == header);
    table.unwrap_or_else(|| panic!("{page}, {section}: no table starts with {header:?}")).rows.split_off(1)
}
