//! Prints Markdown tables row by row, so that a long run shows its progress.
use std::time::Duration;

use lock_matrix::Kind;

pub(crate) fn print_head(columns: &[&str]) {
    println!("| {} |\n|{}", columns.join(" | "), " --- |".repeat(columns.len()));
}

pub(crate) fn print_row(kind: Kind, cells: &[String]) {
    println!("| {} | {} |", backend_name(kind), cells.join(" | "));
}

pub(crate) fn backend_name(kind: Kind) -> String {
    match kind {
        Kind::File | Kind::Etcd => kind.scheme(),
        Kind::RedisCluster => "Redis Cluster".to_owned(),
        Kind::Postgres => "PostgreSQL".to_owned(),
        Kind::MySql => "MySQL".to_owned(),
        _ => format!("{kind:?}"),
    }
}

/// Formats a value with one decimal place if it is below 10, and otherwise with none.
pub(crate) fn number(value: f64) -> String {
    if value < 10.0 { format!("{value:.1}") } else { format!("{value:.0}") }
}

/// Formats the result of each candidate, and joins them into one cell.
pub(crate) fn side_by_side<T>(results: &[T], format: impl Fn(&T) -> String) -> String {
    Vec::from_iter(results.iter().map(format)).join(" / ")
}

pub(crate) fn milliseconds(time: Duration) -> String {
    format!("{} ms", number(time.as_secs_f64() * 1000.0))
}
