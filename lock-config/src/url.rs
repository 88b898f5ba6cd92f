//! Parses a URL with knowledge of the built-in backends.
use lock_core::unstable::show_role;
use lock_core::{Error, LockUrl, Result};

use crate::builtin::{Description, PathKind};
use crate::connection_string::with_equivalent;

pub(crate) fn parse_url(text: &str) -> Result<LockUrl> {
    let mut url = match text.parse::<LockUrl>() {
        Ok(url) => url,
        Err(error) => match text.trim_end().parse::<LockUrl>() {
            Ok(trimmed) if ignores_trailing_space(&trimmed) => trimmed,
            _ => return Err(with_equivalent(invalid_database(text).unwrap_or(error), text)),
        },
    };
    let is_sql = Description::find(url.scheme()).is_some_and(|scheme| scheme.properties.is_sql);
    show_role(&mut url, is_sql);
    Ok(url)
}

/// Returns whether the URL ends in a part such as a database number, where no release reads a trailing space as a part
/// of the namespace.
fn ignores_trailing_space(url: &LockUrl) -> bool {
    let Some(scheme) = Description::find(url.scheme()) else { return false };
    match url.options().last() {
        Some((last_option, _)) => last_option != "prefix",
        None => scheme.path != PathKind::Namespace,
    }
}

/// Returns the error for a Redis URL whose path is not a number. Percent-encoding it would not help.
fn invalid_database(text: &str) -> Option<Error> {
    // The path starts at the first slash after `scheme://`.
    let (slash, _) = text.match_indices('/').nth(2)?;
    let server: LockUrl = text[..slash].parse().ok()?;
    let rest = &text[slash + 1..];
    let is_number = rest.split('?').next()?.chars().all(|c| c.is_ascii_digit());
    let is_database = Description::find(server.scheme())?.path == PathKind::DatabaseNumber
        && !matches!(server.scheme().split_once('+'), Some((_, "unix" | "sentinel")))
        && server.options().next().is_none();
    // Before an '@', the slash is a part of a password.
    let may_be_password = rest.contains('@');
    if !is_database || is_number || may_be_password {
        return None;
    }
    Some(server.settings().invalid("invalid path: expected a database number, then ?name=value&name=value"))
}
