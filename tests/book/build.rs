//! Turns each page into a documented module, whose programs use neither the user's lock directory nor their Redis.
use std::error::Error;
use std::fmt::Write;
use std::path::PathBuf;
use std::{env, fs};

use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_encode};

const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'/');

fn main() -> Result<(), Box<dyn Error>> {
    println!("cargo:rerun-if-changed=../../docs");
    let out = PathBuf::from(env::var("OUT_DIR")?);
    let url = format!("file:{}/locks", percent_encode(out.as_os_str().as_encoded_bytes(), ESCAPED));
    // A new directory for each run, so that no run depends on the records of an earlier one.
    let expression = format!(r#"&format!("{url}-{{}}", fastrand::u64(..))"#);
    let mut modules = String::new();
    // `cargo package` builds this crate without the pages. If they are missing otherwise, `tests/pages` fails.
    let summary = fs::read_to_string("../../docs/SUMMARY.md").unwrap_or_default();
    for page in summary.lines().filter_map(|line| line.split_once("](")?.1.strip_suffix(".md)")) {
        let name = page.to_lowercase().replace(['/', '-'], "_");
        // `tests/pages/quotes.rs` checks the blocks that are not whole programs.
        let text = fs::read_to_string(format!("../../docs/{page}.md"))?;
        let text = text.replace(r#""file:""#, &expression).replace("rust,ignore", "text");
        let text = text.replace(r#"("redis://localhost""#, r#"("memory:?private=true""#);
        let copy = out.join(format!("{name}.md"));
        fs::write(&copy, text)?;
        writeln!(modules, "#[doc = include_str!({copy:?})] mod {name} {{}}")?;
    }
    Ok(fs::write(out.join("pages.rs"), modules)?)
}
