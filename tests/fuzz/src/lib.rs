//! Properties that the parsers keep for any input. Each target panics if its input violates one.

mod configuration;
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
        "record" => records::check_server_record(input),
        "file" => records::check_file_record(input).expect("the temporary directory is writable"),
        _ => panic!("unknown target {target:?}: expected url, config, record or file"),
    }
}
