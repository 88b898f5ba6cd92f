//! The URL parser. Any part of a malformed URL could be a password, so an error identifies a part by its position and
//! never quotes it.
use std::net::Ipv6Addr;
use std::str::FromStr;

use percent_encoding::percent_decode_str;

use super::ambiguity::{Ambiguity, QUOTES};
use super::drivers;
use crate::base::is_invisible;
use crate::{Error, ErrorKind, Host, LockUrl, Result, Secret};

/// The size limit of a URL. It leaves room for a signed token as the password.
const LIMIT_KIB: usize = 64;

/// The length limit of a DNS name.
const HOST_LIMIT: usize = 255;

const BYTE_ORDER_MARK: char = '\u{feff}';

/// The options whose values may contain an unescaped `@`. kubeadm's context name contains an `@`, and so do users and
/// passwords in JDBC URLs.
///
/// An `@` in any other option is rejected. It could be the `@` after a password with an unescaped `?`, in which case
/// the rest of the password would be mistaken for options.
const MAY_HAVE_AT_SIGN: [&str; 3] = ["context", "password", "user"];

/// The result of a parsing step. The `String` is the reason why the URL is invalid.
type Parsed<T> = Result<T, String>;

impl FromStr for LockUrl {
    type Err = Error;

    /// # Errors
    ///
    /// [`ErrorKind::InvalidConfig`] if the URL is malformed. The message identifies the invalid part.
    fn from_str(text: &str) -> Result<Self> {
        let translated = drivers::translate(text.trim());
        let text = translated.as_deref().unwrap_or(text);
        parse_unambiguous(text).map_err(|why| Error::new(ErrorKind::InvalidConfig, format!("invalid lock URL: {why}")))
    }
}

fn parse_unambiguous(text: &str) -> Parsed<LockUrl> {
    // Trim the text only if it fails to parse. If it parses with a trailing space, released versions of the client
    // treat that space as part of the namespace, so trimming it would select different locks.
    let (url, raw) = match parse(text) {
        Ok(parsed) => parsed,
        Err(_) => parse(text.trim_start_matches(BYTE_ORDER_MARK).trim())?,
    };
    raw.check_ambiguity(&url)?;
    Ok(url)
}

/// Parts of a URL before percent-decoding.
struct Raw<'a> {
    path: &'a str,
    query: &'a str,
}

impl Raw<'_> {
    fn check_ambiguity(&self, url: &LockUrl) -> Parsed<()> {
        let has_hosts = !url.hosts.is_empty();
        if let Some(ambiguity) = Ambiguity::in_path(self.path, has_hosts) {
            return Err(ambiguity.explain("the path", url));
        }
        let names = url.options().map(|(name, _)| name);
        let raw_values = self.query.split('&').filter_map(|option| option.split_once('=')).map(|(_, value)| value);
        for (index, (name, raw_value)) in names.zip(raw_values).enumerate() {
            if let Some(ambiguity) = Ambiguity::in_option(name, raw_value) {
                return Err(ambiguity.explain(&format!("option {}", index + 1), url));
            }
        }
        Ok(())
    }
}

fn parse(text: &str) -> Parsed<(LockUrl, Raw<'_>)> {
    if text.len() > LIMIT_KIB * 1024 {
        return Err(format!("too long: the limit is {LIMIT_KIB} KiB"));
    }
    if let Some((at, c)) = text.char_indices().find(|(_, c)| c.is_control()) {
        return Err(format!("control character {c:?} at byte {at}"));
    }
    let (scheme, rest) = split_scheme(text)?;
    let (location, query) = rest.split_once('?').unwrap_or((rest, ""));
    let (authority, path) = match location.strip_prefix("//") {
        Some(after_slashes) => after_slashes.split_at(after_slashes.find('/').unwrap_or(after_slashes.len())),
        None => ("", location),
    };
    // Check for `host,password=...` before splitting at '@'. If that password contained an '@', the text after the '@'
    // would be mistaken for the host.
    if has_password_option(authority) {
        return Err("password= follows a host; expected user:password@host, with %3D for '=' in a password".to_owned());
    }
    let (userinfo, hosts) = authority.split_once('@').unwrap_or(("", authority));
    for (part_name, part) in [("user or password", userinfo), ("hosts", hosts), ("path", path)] {
        check_escapes(part_name, part, &['@', '#'])?;
    }
    for option in query.split('&') {
        let may_have_at_sign = option.split_once('=').is_some_and(|(name, _)| MAY_HAVE_AT_SIGN.contains(&name));
        check_escapes("options", option, if may_have_at_sign { &['#'] } else { &['@', '#'] })?;
    }
    let (user, password) = parse_userinfo(userinfo)?;
    let url = LockUrl {
        provider: None,
        client_options: Vec::new(),
        shows_role: Default::default(),
        scheme: scheme.to_ascii_lowercase(),
        user,
        password,
        hosts: parse_hosts(hosts)?,
        path: decode("the path", path)?,
        options: parse_options(query)?,
    };
    Ok((url, Raw { path, query }))
}

/// Returns whether `password=` follows a `,`, `;` or `&`, ignoring case and spaces.
fn has_password_option(authority: &str) -> bool {
    let normalized = authority.to_ascii_lowercase().replace(' ', "").replace([';', '&'], ",");
    normalized.contains(",password=")
}

/// Returns the user and the password. An empty user becomes `None`, but an empty password is kept.
fn parse_userinfo(userinfo: &str) -> Parsed<(Option<String>, Option<Secret>)> {
    let (user, password) = match userinfo.split_once(':') {
        Some((user, password)) => (user, Some(password)),
        None => (userinfo, None),
    };
    let user = decode("the user", user)?;
    let user = if user.is_empty() { None } else { Some(user) };
    let password = match password {
        Some(password) => Some(Secret::new(decode("the password", password)?)),
        None => None,
    };
    Ok((user, password))
}

fn check_escapes(part: &str, text: &str, reserved: &[char]) -> Parsed<()> {
    if text.contains(reserved) {
        return Err(format!(
            "unescaped '@' or '#' in the {part}; write %40 and %23, and in a password %2F for '/' and %3F for '?'"
        ));
    }
    Ok(())
}

/// Returns the scheme and the text after its colon.
fn split_scheme(text: &str) -> Parsed<(&str, &str)> {
    let invalid = |problem: &str| format!("{problem}; expected scheme://host:port or file:/path");
    if let Some((scheme, rest)) = text.split_once(':')
        && is_scheme(scheme)
    {
        if rest.is_empty() || rest.starts_with(['/', '?']) {
            return Ok((scheme, rest));
        }
        // A digit after the colon suggests `host:port` without a scheme, which is reported below as a missing scheme.
        if !rest.starts_with(|c: char| c.is_ascii_digit()) {
            return Err(invalid("no '/' follows the scheme"));
        }
    }
    let problem = if text.is_empty() {
        "empty string"
    } else if text.starts_with(QUOTES) {
        "leading quotation mark"
    } else if text.starts_with(is_invisible) {
        "leading invisible character"
    } else {
        "missing scheme"
    };
    Err(invalid(problem))
}

fn is_scheme(name: &str) -> bool {
    name.starts_with(|c: char| c.is_ascii_alphabetic())
        && name.chars().all(|c| c.is_ascii_alphanumeric() || "+-.".contains(c))
}

fn parse_hosts(text: &str) -> Parsed<Vec<Host>> {
    if text.is_empty() {
        return Ok(Vec::new());
    }
    let mut hosts = Vec::new();
    for (host, position) in text.split(',').zip(1..) {
        hosts.push(parse_host(host).map_err(|why| format!("host {position} {why}"))?);
    }
    Ok(hosts)
}

fn parse_host(text: &str) -> Result<Host, &'static str> {
    if text.contains(|c| c == ' ' || is_invisible(c)) {
        return Err("has a space or an invisible character; expected host or host:port, separated by commas");
    }
    // `port_suffix` is the text after the name, including the colon.
    let (name, port_suffix) = if let Some(bracketed) = text.strip_prefix('[') {
        match bracketed.split_once(']') {
            Some((address, port_suffix)) if address.parse::<Ipv6Addr>().is_ok() => (address, port_suffix),
            _ => return Err("is not an IPv6 address in brackets"),
        }
    } else {
        let (name, port_suffix) = text.split_at(text.find(':').unwrap_or(text.len()));
        if name.is_empty() {
            return Err("is empty; expected host or host:port, separated by commas");
        }
        if name.len() > HOST_LIMIT || !name.chars().all(|c| c.is_ascii_alphanumeric() || "-._".contains(c)) {
            return Err("has an invalid name; expected at most 255 ASCII letters, digits, '-', '.' and '_'");
        }
        (name, port_suffix)
    };
    if port_suffix.is_empty() {
        return Ok(Host { name: name.to_owned(), port: None });
    }
    let Some(port) = parse_port(port_suffix) else {
        return Err("has an invalid port; expected 1 to 65535, an IPv6 address in brackets, and a password before '@'");
    };
    Ok(Host { name: name.to_owned(), port: Some(port) })
}

/// Parses a colon followed by a number from 1 to 65535.
fn parse_port(text: &str) -> Option<u16> {
    let digits = text.strip_prefix(':')?;
    if !digits.chars().all(|c| c.is_ascii_digit()) {
        return None;
    }
    match digits.parse() {
        Ok(0) | Err(_) => None,
        Ok(port) => Some(port),
    }
}

fn parse_options(query: &str) -> Parsed<Vec<(String, String)>> {
    if query.is_empty() {
        return Ok(Vec::new());
    }
    let mut options = Vec::<(String, String)>::new();
    for (option, position) in query.split('&').zip(1..) {
        let part = format!("option {position}");
        let (name, value) = match option.split_once('=') {
            Some((name, value)) if !name.is_empty() => (name, value),
            _ => return Err(format!("{part} is not of the form name=value")),
        };
        let name = decode(&part, name)?;
        if let Some(index) = options.iter().position(|(earlier_name, _)| *earlier_name == name) {
            return Err(format!("{part} has the same name as option {}; keep one of them", index + 1));
        }
        options.push((name, decode(&part, value)?));
    }
    Ok(options)
}

fn decode(part: &str, text: &str) -> Parsed<String> {
    let is_escape = |after: &str| after.get(..2).is_some_and(|digits| digits.chars().all(|c| c.is_ascii_hexdigit()));
    if !text.split('%').skip(1).all(is_escape) {
        return Err(format!("{part} has a '%' without two hexadecimal digits; write %25 for '%'"));
    }
    let decoded = percent_decode_str(text).decode_utf8().map_err(|_| format!("{part} is not UTF-8"))?;
    if decoded.contains(char::is_control) {
        return Err(format!("{part} has a percent-encoded control character; write %25 for '%'"));
    }
    Ok(decoded.into_owned())
}
