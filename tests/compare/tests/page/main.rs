//! Tests the HTML report in a headless browser.
#![allow(clippy::unwrap_used, reason = "a panic fails the test")]

use std::fs;
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use lock_lab::{Extra, Program, run_tests, tests};
use serde::Deserialize;
use tokio::process::Command;

const CHROMIUM: Program = Program { name: "chromium", package: "chromium" };

fn main() -> ExitCode {
    run_tests(
        CHROMIUM,
        Extra::BROWSER.tests(tests![
            every_field_opens_its_picture,
            it_can_be_read_on_a_phone_in_the_dark,
            a_page_that_loads_something_or_fails_is_noticed,
        ]),
    )
}

async fn every_field_opens_its_picture() {
    let visit = Visit::to(&report().await, 1200, "light").await;
    assert_eq!(visit.errors, [""; 0]);
    assert_eq!(visit.seen.requests, [""; 0]);
    assert_eq!(visit.seen.shown, measured());
    assert_eq!(visit.seen.broken_links, [""; 0]);
    assert_eq!(visit.seen.clipped, [""; 0]);
    assert_eq!(visit.seen.too_wide_for, [0; 0]);
    assert!(!visit.seen.is_dark);
    assert!((1..=800).contains(&visit.seen.summary_bottom), "the summary ends at {}", visit.seen.summary_bottom);
}

async fn it_can_be_read_on_a_phone_in_the_dark() {
    let visit = Visit::to(&report().await, 360, "dark").await;
    assert_eq!(visit.errors, [""; 0]);
    assert_eq!(visit.seen.shown, measured());
    assert!(visit.seen.is_dark);
    assert_eq!(visit.seen.width, 360);
}

/// Shows that the other tests can detect a request or a script error.
async fn a_page_that_loads_something_or_fails_is_noticed() {
    let page = "<!doctype html><img src='http://127.0.0.1:1/a.png'><script>console.error('a mistake')</script>";
    let visit = Visit::to(page, 360, "light").await;
    assert_eq!(visit.seen.requests, ["http://127.0.0.1:1/a.png"]);
    assert!(visit.errors.iter().any(|error| error.contains("a mistake")), "{:?}", visit.errors);
}

/// Returns the cells of the report that have a picture, sorted by name.
fn measured() -> Vec<String> {
    let report: serde_json::Value = serde_json::from_slice(&fs::read(comparison()).unwrap()).unwrap();
    let cells = report["cells"].as_array().unwrap().iter().filter(|cell| cell["played"] != 0);
    let names =
        cells.map(|cell| format!("{}-{}", cell["scenario"].as_str().unwrap(), cell["backend"].as_str().unwrap()));
    let mut names = Vec::from_iter(names);
    names.sort();
    names
}

fn comparison() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../../docs/data/comparison.json")
}

async fn report() -> String {
    let directory = tempfile::tempdir().unwrap();
    let page = directory.path().join("report.html");
    let further = ["exploration.json", "exploration-defaults.json", "recovery-defaults.json"];
    let status = Command::new(env!("CARGO_BIN_EXE_lock-compare"))
        .arg("report")
        .arg(comparison())
        .args(further.map(|file| comparison().with_file_name(file)))
        .arg("--out")
        .arg(&page)
        .status();
    assert!(status.await.unwrap().success());
    fs::read_to_string(page).unwrap()
}

/// The result of loading a page: the probe's observations, and all other console messages.
struct Visit {
    seen: Observations,
    errors: Vec<String>,
}

/// What `probe.js` reports.
#[derive(Debug, Deserialize)]
struct Observations {
    width: u32,
    /// The widths of the windows in which a part of the page is beyond the edge.
    too_wide_for: Vec<u32>,
    is_dark: bool,
    /// How far from the top of the page the summary ends.
    summary_bottom: u32,
    /// The cells of the matrix whose link opened their timeline.
    shown: Vec<String>,
    /// Links without a target.
    broken_links: Vec<String>,
    /// Pictures that are larger than their frame.
    clipped: Vec<String>,
    /// What the page has tried to load.
    requests: Vec<String>,
}

impl Visit {
    /// Opens a page in a window of that width.
    async fn to(page: &str, width: u32, colors: &str) -> Self {
        let directory = tempfile::tempdir().unwrap();
        let outside = directory.path().join("outside.html");
        fs::write(directory.path().join("page.html"), page).unwrap();
        // Use a frame, because a window cannot be as narrow as a phone.
        let frame = format!("<iframe src='page.html' style='width: {width}px; height: 800px; border: 0'></iframe>");
        fs::write(&outside, format!("<!doctype html>{frame}<script>{}</script>", include_str!("probe.js"))).unwrap();

        let scheme = if colors == "dark" { 0 } else { 1 };
        let browser = Command::new(CHROMIUM.name)
            .args([
                "--headless",
                "--no-sandbox",
                "--disable-gpu",
                "--disable-dev-shm-usage",
                "--no-first-run",
                "--hide-scrollbars",
                "--dump-dom",
            ])
            .args(["--allow-file-access-from-files", "--enable-logging=stderr", "--virtual-time-budget=60000"])
            // The probe follows more links per second than Chromium allows.
            .arg("--disable-ipc-flooding-protection")
            .arg(format!("--blink-settings=preferredColorScheme={scheme}"))
            .arg(format!("--user-data-dir={}", directory.path().join("profile").display()))
            .arg(outside)
            .kill_on_drop(true)
            .output();
        let stderr = String::from_utf8(browser.await.unwrap().stderr).unwrap();

        let console =
            stderr.lines().filter_map(|line| line.split_once(":CONSOLE").map(|(_, message)| message.to_owned()));
        let (seen, errors): (Vec<_>, Vec<_>) = console.partition(|message| message.contains("\"seen {"));
        let seen = seen.first().unwrap_or_else(|| panic!("the browser reported nothing about the page:\n{stderr}"));
        let json = &seen[seen.find('{').unwrap()..=seen.rfind('}').unwrap()];
        Self { seen: serde_json::from_str(json).unwrap(), errors }
    }
}
