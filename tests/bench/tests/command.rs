//! Runs the program briefly, and checks the form of its output.
#![allow(clippy::unwrap_used, reason = "a test that fails")]

use std::path::Path;
use std::process::{Command, Output};

fn bench(arguments: &str, chart: &Path) -> Output {
    Command::new(env!("CARGO_BIN_EXE_lock-bench"))
        .args(arguments.split(' '))
        .arg("--chart")
        .arg(chart)
        .output()
        .unwrap()
}

#[test]
fn it_prints_the_tables_of_the_performance_page_and_draws_their_ratios() {
    let directory = tempfile::tempdir().unwrap();
    let chart = directory.path().join("chart.svg");
    let output = bench("compare variants spawn --backends file --runs 1 --turns 1 --turn 100ms", &chart);
    assert!(output.status.success(), "{output:?}");
    let printed = String::from_utf8(output.stdout).unwrap();
    let tables = Vec::from_iter(printed.split_terminator("\n\n").map(|table| Vec::from_iter(table.lines())));
    assert_eq!(tables.len(), 7, "{printed}");
    let published =
        [include_str!("../../../docs/backends/performance.md"), include_str!("../../../docs/data/benchmarks.txt")];
    for table in &tables {
        let [head, _, row] = table[..] else { panic!("{printed}") };
        assert!(published.iter().any(|file| file.contains(head)), "{head}");
        assert!(row.starts_with("| file |") && row.split('|').count() == head.split('|').count(), "{printed}");
    }
    let [_, _, rates, ratio, ..] = Vec::from_iter(tables[0][2].split(" | "))[..] else { panic!("{printed}") };
    let [own, peer] = <[_; 2]>::from(rates.split_once(" / ").unwrap()).map(|rate| rate.parse::<f64>().unwrap());
    // Each of the three figures is rounded.
    let quotients = (own - 0.5) / (peer + 0.5) - 0.005..=(own + 0.5) / (peer - 0.5) + 0.005;
    assert!(quotients.contains(&ratio.parse().unwrap()), "{printed}");
    assert!(std::fs::read_to_string(chart).unwrap().contains(&format!(">{ratio}</text>")), "{ratio}");
}

#[test]
fn an_unknown_backend_is_refused_with_the_valid_ones() {
    let directory = tempfile::tempdir().unwrap();
    let output = bench("compare --backends consul", &directory.path().join("chart.svg"));
    assert_eq!(output.status.code(), Some(2));
    assert!(String::from_utf8(output.stderr).unwrap().contains("expected one of file, redis, redlock"));
}
