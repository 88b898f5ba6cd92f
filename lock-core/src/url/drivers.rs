//! Translates the MySQL connection strings of JDBC and Go to lock URLs. No such string is a valid lock URL without
//! translation.
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};

/// Returns the lock URL for a JDBC or Go connection string, or `None` for any other text.
pub(super) fn translate(text: &str) -> Option<String> {
    match text.strip_prefix("jdbc:") {
        // Keep the driver's name in the scheme, since the meaning of some options differs between drivers.
        Some(url) if url.starts_with("mysql://") || url.starts_with("mariadb://") => Some(format!("jdbc+{url}")),
        Some(_) => None,
        None => from_go(text),
    }
}

/// Translates `user:password@tcp(host:port)/database?options`, or the same with `unix(/path)`.
fn from_go(text: &str) -> Option<String> {
    // Search from the end, as the Go driver does, so that a password needs no escapes.
    let at_sign = text.rfind("@tcp(").max(text.rfind("@unix("))?;
    let userinfo = encode_go_userinfo(&text[..at_sign])?;
    let (network, rest) = text[at_sign + 1..].split_once('(')?;
    let (address, rest) = rest.split_once(")/")?;
    let (database, query) = rest.split_once('?').unwrap_or((rest, ""));
    match network {
        "tcp" => Some(format!("mysql://{userinfo}@{address}/{database}?{query}")),
        "unix" => {
            let url = format!("mysql://{userinfo}@/{database}?socket={}&{query}", encode(address));
            Some(url.trim_end_matches('&').to_owned())
        }
        _ => None,
    }
}

/// Converts `user[:password]` to its form in a URL. Returns `None` if it starts with a scheme other than `mysql://`.
fn encode_go_userinfo(userinfo: &str) -> Option<String> {
    // A string that starts with `mysql://` is for golang-migrate. Unlike the Go driver, that tool percent-decodes the
    // user and the password, so they are already encoded here.
    if let Some(encoded) = userinfo.strip_prefix("mysql://") {
        return Some(encoded.to_owned());
    }
    match userinfo.split_once(':') {
        Some((_scheme, rest)) if rest.starts_with("//") => None,
        Some((user, password)) => Some(format!("{}:{}", encode(user), encode(password))),
        None => Some(encode(userinfo)),
    }
}

fn encode(part: &str) -> String {
    utf8_percent_encode(part, NON_ALPHANUMERIC).to_string()
}
