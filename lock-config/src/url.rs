//! Parses a URL with knowledge of the built-in backends.
use lock_core::unstable::show_role;
use lock_core::{Error, LockUrl, Result};

use crate::builtin::{Description, PathKind};
use crate::connection_string::with_equivalent;

pub(crate) fn parse_url(text: &str) -> Result<LockUrl> {
    let mut url = match text.parse::<LockUrl>() {
        Ok(url) => url,
        Err(parse_error) => match text.trim_end().parse::<LockUrl>() {
            Ok(trimmed) if ignores_trailing_space(&trimmed) => trimmed,
            _ => {
                let error = invalid_database(text).unwrap_or(parse_error);
                return Err(with_equivalent(error, text));
            }
        },
    };
    let is_sql = Description::find(url.scheme()).is_some_and(|scheme| scheme.properties.is_sql);
    show_role(&mut url, is_sql);
    Ok(url)
}

/// Returns whether a space after this URL can safely be trimmed. It can if the URL ends in a part such as a database
/// number. It cannot if the URL ends in a namespace, because released versions read the space as part of the namespace.
fn ignores_trailing_space(url: &LockUrl) -> bool {
    let Some(scheme) = Description::find(url.scheme()) else { return false };
    match url.options().last() {
        Some((last_option, _)) => last_option != "prefix",
        None => scheme.path != PathKind::Namespace,
    }
}

/// Returns a specific error if `text` is a Redis URL whose path is not a database number. It replaces the parser's
/// error, which might advise percent-encoding, although that would not make the path valid.
fn invalid_database(text: &str) -> Option<Error> {
    // The path starts at the first slash after `scheme://`.
    let (slash, _) = text.match_indices('/').nth(2)?;
    let server: LockUrl = text[..slash].parse().ok()?;
    let rest = &text[slash + 1..];
    let is_number = rest.split('?').next()?.chars().all(|c| c.is_ascii_digit());
    // With `+unix` or `+sentinel`, the path names a socket or a service instead of a database.
    let is_unix_or_sentinel = matches!(server.scheme().split_once('+'), Some((_, "unix" | "sentinel")));
    let is_slash_in_option = server.options().next().is_some();
    let expects_number = Description::find(server.scheme())?.path == PathKind::DatabaseNumber
        && !is_unix_or_sentinel
        && !is_slash_in_option;
    // If an '@' follows, the slash might be part of a password rather than the start of the path.
    let may_be_password = rest.contains('@');
    if !expects_number || is_number || may_be_password {
        return None;
    }
    Some(server.settings().invalid("invalid path: expected a database number, then ?name=value&name=value"))
}
