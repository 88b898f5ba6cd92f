//! Edits the options in the text of a URL, and leaves the rest as the user has written it.
use std::path::{self, Path};

use lock_core::LockUrl;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_decode_str, utf8_percent_encode};

/// The URL options whose value is a path, in all their spellings.
const PATH_OPTIONS: [&[&str]; 5] = [
    &["password_file", "sentinel_password_file", "kubeconfig"],
    &["ca", "sslrootcert", "sslca", "ssl-ca", "ssl_ca", "serverSslCert"],
    &["cert", "sslcert", "ssl-cert", "ssl_cert"],
    &["key", "sslkey", "ssl-key", "ssl_key"],
    &["socket", "socketPath", "unix_socket", "localSocket"],
];

/// The characters that are encoded in a value.
const IN_VALUE: &AsciiSet = &NON_ALPHANUMERIC.remove(b'/').remove(b':').remove(b'-').remove(b'.').remove(b'_');

/// Splits a URL at the `?` that starts its options, and returns the text before and after it.
///
/// In the form that Go's MySQL driver uses, `user:password@tcp(host)/db`, the password may contain a `?`. The search
/// therefore starts at the address.
pub(super) fn split_query(url: &str) -> (&str, &str) {
    let address = url.rfind("@tcp(").max(url.rfind("@unix(")).unwrap_or(0);
    match url[address..].find('?') {
        Some(offset) => (&url[..address + offset], &url[address + offset + 1..]),
        None => (url, ""),
    }
}

/// Replaces the value of an option, or appends the option.
pub(super) fn set_option(url: &mut String, name: &str, value: &str) {
    let (location, query) = split_query(url.trim());
    let option = format!("{name}={}", utf8_percent_encode(value, IN_VALUE));
    let mut options: Vec<&str> = query.split('&').filter(|option| !option.is_empty()).collect();
    let has_name = |option: &&str| percent_decode_str(option).decode_utf8_lossy().split('=').next() == Some(name);
    match options.iter().position(has_name) {
        Some(index) => options[index] = &option,
        None => options.push(&option),
    }
    *url = format!("{location}?{}", options.join("&"));
}

/// Resolves relative paths, since the command may change its working directory.
pub(super) fn make_paths_absolute(url: &mut String) {
    let Ok(parsed) = url.parse::<LockUrl>() else { return };
    for (name, value) in parsed.options() {
        if let Some(path) = absolute_value(name, value) {
            set_option(url, name, &path);
        }
    }
}

/// Returns the absolute path if the option's value is a relative path, and otherwise `None`.
pub(super) fn absolute_value(name: &str, value: &str) -> Option<String> {
    if !PATH_OPTIONS.iter().any(|names| names.contains(&name)) {
        return None;
    }
    // MySQL's socket may be in parentheses.
    absolute(value).or_else(|| absolute(value.trim_matches(['(', ')'])))
}

/// Makes a relative path absolute. Returns `None` unless the path names an existing file or socket, because an option
/// such as `key` need not be a path in a third-party backend.
///
/// Symbolic links are not resolved, since a rotation of credentials may replace them.
pub(super) fn absolute(file: &str) -> Option<String> {
    let file = Path::new(file);
    if file.is_absolute() || !file.exists() || file.is_dir() {
        return None;
    }
    path::absolute(file).ok()?.into_os_string().into_string().ok()
}
