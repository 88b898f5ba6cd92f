//! Reads the settings that give access to a network service: its servers, TLS files and credentials.
use super::address::Address;
use super::password::Password;
use super::tls::Tls;
use crate::{Result, Settings};

/// Settings that are common to the network backends.
impl Settings<'_> {
    /// Reads the TLS options `ca`, `cert` and `key`.
    ///
    /// # Errors
    ///
    /// [`InvalidConfig`](crate::ErrorKind::InvalidConfig) if only one of `cert` and `key` is set.
    pub fn tls(&mut self) -> Result<Tls> {
        let identity = match (self.text("cert"), self.text("key")) {
            (Some(certificate), Some(key)) => Some((certificate.into(), key.into())),
            (None, None) => None,
            _ => return Err(self.invalid("the options \"cert\" and \"key\" must be set together")),
        };
        Ok(Tls::from_files(self.text("ca").map(Into::into), identity))
    }

    /// Returns the source of the password: the URL's user info, the option `password_file`, or the URL's
    /// [provider](crate::LockUrl::with_credentials).
    ///
    /// # Errors
    ///
    /// [`InvalidConfig`](crate::ErrorKind::InvalidConfig) if more than one source is set.
    pub fn password_or_file(&mut self) -> Result<Option<Password>> {
        match (self.password(), self.text("password_file"), self.provider()) {
            (None, None, provider) => Ok(provider.cloned().map(Password::Provider)),
            (_, _, Some(_)) => {
                Err(self.invalid("both a password and a credentials provider are set; keep one of them"))
            }
            (Some(_), Some(_), None) => {
                Err(self.invalid("both a password and password_file are set; keep one of them"))
            }
            (Some(password), None, None) => Ok(Some(Password::Given(password.clone()))),
            (None, Some(file), None) => Ok(Some(Password::InFile(file.into()))),
        }
    }

    /// Returns the user and the password, for a service that requires both or neither. The user is empty if a provider
    /// is expected to supply it.
    ///
    /// # Errors
    ///
    /// [`InvalidConfig`](crate::ErrorKind::InvalidConfig) if only one of them is set, or if the password has more than
    /// one source.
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
    /// [`InvalidConfig`](crate::ErrorKind::InvalidConfig) if the URL has no host, or has a duplicate host.
    pub fn servers(&mut self, default_port: u16) -> Result<Vec<Address>> {
        let mut servers = Vec::new();
        for host in self.hosts() {
            let server = Address::from((host.name(), host.port().unwrap_or(default_port)));
            if servers.contains(&server) {
                return Err(self.invalid(format!("duplicate host {host}; list each server once")));
            }
            servers.push(server);
        }
        if servers.is_empty() {
            return Err(self.invalid("missing host; list all servers, as in //one,two,three"));
        }
        Ok(servers)
    }
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use super::*;
    use crate::{ErrorKind, LockUrl};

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
