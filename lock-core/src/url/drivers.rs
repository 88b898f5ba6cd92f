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
    // golang-migrate adds the scheme, and decodes the user and the password. The driver itself does not.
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
