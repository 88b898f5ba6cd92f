use std::fmt;
use std::path::{Path, PathBuf};

use tokio::task::spawn_blocking;

use super::files::read_text;
use crate::util::{MASK, is_invisible, show_path};
use crate::{CredentialsProvider, Error, ErrorKind, Host, Result, Secret, Settings};

/// A server's host and port. `Display` puts an IPv6 address in brackets.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Address {
    /// The host name or IP address.
    pub host: String,
    /// The port.
    pub port: u16,
}

impl<H: Into<String>> From<(H, u16)> for Address {
    fn from((host, port): (H, u16)) -> Self {
        Self { host: host.into(), port }
    }
}

impl fmt::Display for Address {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        Host { name: self.host.clone(), port: Some(self.port) }.fmt(f)
    }
}

/// TLS settings: the trusted certificate authorities and an optional client certificate.
///
/// All files are in PEM format. A backend rereads them for each connection, so they can be rotated without a restart.
#[derive(Clone, Debug, Default)]
pub struct Tls {
    ca: Option<PathBuf>,
    identity: Option<(PathBuf, PathBuf)>,
    server_name: Option<String>,
    skips_verification: bool,
}

impl Tls {
    /// Creates settings that use the system's trust store and no client certificate.
    pub fn new() -> Self {
        Self::default()
    }

    /// Trusts only the CA certificates in `file`, instead of the system's trust store.
    #[must_use]
    pub fn with_ca(mut self, file: impl Into<PathBuf>) -> Self {
        self.ca = Some(file.into());
        self
    }

    /// Sets the client certificate and private key files, for mutual TLS.
    #[must_use]
    pub fn with_identity(mut self, certificate: impl Into<PathBuf>, key: impl Into<PathBuf>) -> Self {
        self.identity = Some((certificate.into(), key.into()));
        self
    }

    /// Verifies the server's certificate against this name instead of the host, and sends it as the SNI.
    #[must_use]
    pub fn with_server_name(mut self, name: impl Into<String>) -> Self {
        self.server_name = Some(name.into());
        self
    }

    /// Accepts any server certificate. An attacker on the network can then read the credentials and grant any lock.
    #[must_use]
    pub fn without_verification(mut self) -> Self {
        self.skips_verification = true;
        self
    }

    /// Returns the name that replaces the host, if one is set.
    pub fn server_name(&self) -> Option<&str> {
        self.server_name.as_deref()
    }

    /// Returns whether the server's certificate is verified.
    pub fn verifies_server(&self) -> bool {
        !self.skips_verification
    }

    /// Returns the CA file, or `None` if the system's trust store is used.
    pub fn ca(&self) -> Option<&Path> {
        self.ca.as_deref()
    }

    /// Returns the client certificate and private key files, if they are set.
    pub fn identity(&self) -> Option<(&Path, &Path)> {
        self.identity.as_ref().map(|(certificate, key)| (certificate.as_path(), key.as_path()))
    }
}

/// The source of a password.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub enum Password {
    /// A literal password.
    Given(Secret),
    /// A file that contains the password. A backend rereads it for each connection, so it can be rotated without a
    /// restart.
    InFile(PathBuf),
    /// A provider, which a backend calls for each connection.
    Provider(CredentialsProvider),
}

impl Password {
    /// Returns the password. If it comes from a file, the byte order mark and trailing line breaks are removed. Reading
    /// the file may block: see [`read_files`].
    ///
    /// # Errors
    ///
    /// [`ErrorKind::InvalidConfig`] if the file is unreadable or larger than 1 MiB, or if the source is a provider,
    /// which requires [`CredentialsProvider::fetch`].
    pub fn read(&self) -> Result<Secret> {
        match self {
            Self::Given(password) => Ok(password.clone()),
            Self::Provider(_) => {
                Err(Error::new(ErrorKind::InvalidConfig, "this backend does not support a credentials provider"))
            }
            Self::InFile(file) => match read_text(file) {
                Ok(text) => Ok(Secret::new(text.trim_end_matches(['\r', '\n']))),
                Err(error) => {
                    // Anything else could be the password itself.
                    let is_path = file.is_absolute() || file.ancestors().any(Path::exists);
                    let file = if is_path { show_path(file) } else { format!("{MASK} in the working directory") };
                    Err(Error::new(ErrorKind::InvalidConfig, format!("cannot read the password file {file}: {error}")))
                }
            },
        }
    }

    /// Reads the password, along with a probable cause to report if the server rejects it. A suspicious password is
    /// returned unchanged, since it may be correct.
    #[doc(hidden)]
    pub fn read_with_hint(&self) -> Result<(Secret, Option<&'static str>)> {
        let password = self.read()?;
        let hint = match password.expose() {
            "" if matches!(self, Self::InFile(_)) => Some("the password file is empty"),
            "" => Some("the password is empty"),
            text if text.trim() != text => Some("the password has leading or trailing whitespace"),
            text => text.contains(is_invisible).then_some("the password has a line break or an invisible character"),
        };
        Ok((password, hint))
    }
}

/// Runs `read` on tokio's blocking thread pool, so that file I/O does not block the runtime.
///
/// # Errors
///
/// The error from `read`, or [`ErrorKind::Unavailable`] if `read` panics or the runtime shuts down first.
///
/// # Cancel safety
///
/// If the future is dropped, `read` still runs to completion and its result is discarded.
pub async fn read_files<T: Send + 'static>(read: impl FnOnce() -> Result<T> + Send + 'static) -> Result<T> {
    spawn_blocking(read).await.unwrap_or_else(|stopped| Err(Error::new(ErrorKind::Unavailable, stopped.to_string())))
}

/// Settings that are common to the network backends.
impl Settings<'_> {
    /// Reads the TLS options `ca`, `cert` and `key`.
    ///
    /// # Errors
    ///
    /// [`ErrorKind::InvalidConfig`] if only one of `cert` and `key` is set.
    pub fn tls(&mut self) -> Result<Tls> {
        let identity = match (self.text("cert"), self.text("key")) {
            (Some(certificate), Some(key)) => Some((certificate.into(), key.into())),
            (None, None) => None,
            _ => return Err(self.invalid("the options \"cert\" and \"key\" must be set together")),
        };
        Ok(Tls { ca: self.text("ca").map(Into::into), identity, ..Tls::default() })
    }

    /// Returns the source of the password: the URL's user info, the option `password_file`, or the URL's
    /// [provider](crate::LockUrl::with_credentials).
    ///
    /// # Errors
    ///
    /// [`ErrorKind::InvalidConfig`] if more than one source is set.
    pub fn password_or_file(&mut self) -> Result<Option<Password>> {
        match (self.password(), self.text("password_file"), self.provider()) {
            (None, None, provider) => Ok(provider.cloned().map(Password::Provider)),
            (_, _, Some(_)) => {
                Err(self.invalid("both a password and a credentials provider are set; keep one of them"))
            }
            (Some(_), Some(_), _) => Err(self.invalid("both a password and password_file are set; keep one of them")),
            (Some(password), None, _) => Ok(Some(Password::Given(password.clone()))),
            (None, Some(file), _) => Ok(Some(Password::InFile(file.into()))),
        }
    }

    /// Returns the user and the password, for a service that requires both or neither. The user is empty if a provider
    /// is expected to supply it.
    ///
    /// # Errors
    ///
    /// [`ErrorKind::InvalidConfig`] if only one of them is set, or if the password has more than one source.
    pub fn login(&mut self) -> Result<Option<(String, Password)>> {
        match (self.user(), self.password_or_file()?) {
            (Some(user), Some(password)) => Ok(Some((user.to_owned(), password))),
            (None, None) => Ok(None),
            (Some(_), None) => {
                Err(self.invalid("the user has no password; expected user:password@host or password_file"))
            }
            (None, Some(provider @ Password::Provider(_))) => Ok(Some((String::new(), provider))),
            (None, Some(_)) => Err(self.invalid("the password has no user; expected user:password@host")),
        }
    }

    /// Returns the hosts as the server addresses of one cluster. Hosts without a port get `default_port`.
    ///
    /// # Errors
    ///
    /// [`ErrorKind::InvalidConfig`] if the URL has no host, or has a duplicate host.
    pub fn servers(&mut self, default_port: u16) -> Result<Vec<Address>> {
        let mut servers = Vec::new();
        for host in self.hosts() {
            let server = Address::from((host.name(), host.port().unwrap_or(default_port)));
            if servers.contains(&server) {
                return Err(self.invalid(format!("duplicate host {host}; list each server once")));
            }
            servers.push(server);
        }
        match servers.is_empty() {
            true => Err(self.invalid("missing host; list all servers, as in //one,two,three")),
            false => Ok(servers),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::LockUrl;

    #[test]
    fn a_certificate_needs_its_key() {
        let url: LockUrl = "test://h?ca=/ca&cert=/cert&key=/key".parse().unwrap();
        let tls = url.settings().tls().unwrap();
        assert_eq!(tls.ca(), Some(Path::new("/ca")));
        assert_eq!(tls.identity(), Some((Path::new("/cert"), Path::new("/key"))));
        let url: LockUrl = "test://h?cert=/cert".parse().unwrap();
        let error = url.settings().tls().unwrap_err();
        assert!(error.to_string().contains("must be set together"), "{error}");
    }

    #[test]
    fn a_password_is_in_the_url_or_in_a_file() {
        let read = |url: &str| url.parse::<LockUrl>().unwrap().settings().password_or_file();
        assert_eq!(read("test://me:secret@h").unwrap().unwrap().read().unwrap().expose(), "secret");
        assert!(read("test://me@h").unwrap().is_none());
        let error = read("test://me:secret@h?password_file=/p").unwrap_err();
        assert!(error.to_string().contains("keep one of them"), "{error}");
        let login = |url: &str| url.parse::<LockUrl>().unwrap().settings().login().map(|login| login.is_some());
        assert!(login("test://me:secret@h").unwrap() && !login("test://h").unwrap());
        assert!(login("test://me@h").unwrap_err().to_string().contains("no password"));
        assert!(login("test://:secret@h").unwrap_err().to_string().contains("no user"));
        let missing = read("test://me@h?password_file=/no/such/file").unwrap().unwrap().read().unwrap_err();
        assert_eq!(missing.kind(), ErrorKind::InvalidConfig);
        assert!(missing.to_string().contains("/no/such/file"), "{missing}");
    }

    #[test]
    fn each_server_is_named_once() {
        let read = |url: &str| url.parse::<LockUrl>().unwrap().settings().servers(7);
        let servers = read("test://a,b:8,[::1]").unwrap();
        assert_eq!(servers, [("a", 7), ("b", 8), ("::1", 7)].map(Address::from));
        assert_eq!(servers[2].to_string(), "[::1]:7");
        assert!(read("test:").unwrap_err().to_string().contains("missing host"));
        assert!(read("test://a,b,a:7").unwrap_err().to_string().contains("duplicate host a:7"));
    }
}
