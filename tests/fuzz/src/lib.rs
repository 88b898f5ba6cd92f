//! Properties that the parsers keep for any input. Each target panics if its input violates one.

mod configuration;
mod json_records;
mod mysql;
mod records;

/// Checks `input` with the named target.
///
/// # Panics
///
/// If a property is violated, or there is no such target.
pub fn check(target: &str, input: &[u8]) {
    let text = String::from_utf8_lossy(input);
    match target {
        "url" => configuration::check_url(&text),
        "config" => configuration::check_file(&text),
        "kubeconfig" => configuration::check_kubeconfig(&text),
        "record" => records::check_server_record(input),
        "json" => json_records::check(&text),
        "file" => records::check_file_record(input).expect("the temporary directory is writable"),
        "mysql" => mysql::check_responses(input),
        _ => panic!("unknown target {target:?}: expected the name of a file in tests/fuzz/seeds"),
    }
}
