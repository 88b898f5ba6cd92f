//! Authenticates with the `digest` scheme or with SASL DIGEST-MD5.
use lock_core::{Error, ErrorKind, Result, Secret};
use lock_net::Login;
use zookeeper_client::{Connector, SaslOptions};

pub(super) fn with_login(connector: Connector, login: &Login, uses_sasl: bool) -> Result<Connector> {
    let user = login.required_user()?;
    if uses_sasl {
        return Ok(connector.with_sasl(sasl(user, login.password.expose())?));
    }
    let identity = Secret::new(format!("{user}:{}", login.password.expose()));
    Ok(connector.with_auth("digest", identity.expose().as_bytes()))
}

/// Returns the SASL options for these credentials.
///
/// Fails for credentials that the client crate would encode incorrectly, since the server's rejection would look like a
/// wrong password. The crate does not escape the user name, and it hashes text as UTF-8 where the server expects
/// Latin-1.
fn sasl(user: &str, password: &str) -> Result<SaslOptions> {
    let is_non_ascii_latin1 = |text: &str| !text.is_ascii() && text.chars().all(|character| character <= '\u{ff}');
    if user.contains(['"', '\\']) || is_non_ascii_latin1(user) || is_non_ascii_latin1(password) {
        let message = "invalid SASL credentials: expected ASCII, and no double quote or backslash in the user";
        return Err(Error::new(ErrorKind::InvalidConfig, message));
    }
    Ok(SaslOptions::digest_md5(user.to_owned(), password.to_owned()).into())
}
