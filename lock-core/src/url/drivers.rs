//! Translates the connection strings of MySQL drivers that are not URLs. None of them is a valid lock URL as it stands.
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};

/// Returns the lock URL for a string of JDBC or Go.
pub(super) fn translate(text: &str) -> Option<String> {
    match text.strip_prefix("jdbc:") {
        // The scheme keeps the driver, since some options mean something else in each.
        Some(url) if url.starts_with("mysql://") || url.starts_with("mariadb://") => Some(format!("jdbc+{url}")),
        Some(_) => None,
        None => from_go(text),
    }
}

/// Translates `user:password@tcp(host:port)/database?options`, or the same with `unix(/path)`.
fn from_go(text: &str) -> Option<String> {
    // The driver reads from the end, so that a password needs no escapes.
    let start = text.rfind("@tcp(").max(text.rfind("@unix("))?;
    let userinfo = &text[..start];
    let (network, rest) = text[start + 1..].split_once('(')?;
    let (address, rest) = rest.split_once(")/")?;
    let (database, query) = rest.split_once('?').unwrap_or((rest, ""));
    let encode = |part: &str| utf8_percent_encode(part, NON_ALPHANUMERIC).to_string();
    let userinfo = match userinfo.strip_prefix("mysql://") {
        // golang-migrate adds the scheme, and decodes the user and the password. The driver itself does not.
        Some(encoded) => encoded.to_owned(),
        None if userinfo.split_once(':').is_some_and(|(_, rest)| rest.starts_with("//")) => return None,
        None => Vec::from_iter(userinfo.splitn(2, ':').map(encode)).join(":"),
    };
    match network {
        "tcp" => Some(format!("mysql://{userinfo}@{address}/{database}?{query}")),
        "unix" => {
            let url = format!("mysql://{userinfo}@/{database}?socket={}&{query}", encode(address));
            Some(url.trim_end_matches('&').to_owned())
        }
        _ => None,
    }
}
