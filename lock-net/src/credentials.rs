//! What a client authenticates with.
use lock_core::{Error, ErrorKind, Result, Secret};

use crate::tls::{Pem, TlsLoader};

/// The login and the TLS files for one connection.
#[derive(Clone, Debug, Default)]
pub struct CredentialSet {
    /// `None` if no password is configured.
    pub login: Option<Login>,
    /// Supplies the contents that the TLS files had at one time.
    pub tls: TlsLoader,
}

impl CredentialSet {
    /// Returns the user of the login.
    pub fn user(&self) -> Option<&Secret> {
        self.login.as_ref()?.user.as_ref()
    }

    pub(crate) fn client_certificate(&self) -> Option<&Pem> {
        let (certificate, _key) = self.tls.files()?.ok()?.identity.as_ref()?;
        Some(certificate)
    }

    pub(crate) fn has_same_files(&self, other: &Self) -> bool {
        self.tls.files().and_then(Result::ok) == other.tls.files().and_then(Result::ok)
    }
}

impl PartialEq for CredentialSet {
    fn eq(&self, other: &Self) -> bool {
        self.login == other.login && self.has_same_files(other)
    }
}

/// A user and a password.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Login {
    /// The user name. It is masked because it may be a password that was put in the wrong place.
    pub user: Option<Secret>,
    /// The password or token.
    pub password: Secret,
    /// A probable cause to report if the server rejects these credentials.
    pub hint: Option<&'static str>,
}

impl Login {
    /// Returns the user name, for a service that has no default user.
    ///
    /// # Errors
    ///
    /// `InvalidConfig` if the login has no user name.
    pub fn required_user(&self) -> Result<&str> {
        let message = "missing user: expected one in the URL or from the credentials provider";
        self.user.as_ref().map(Secret::expose).ok_or_else(|| Error::new(ErrorKind::InvalidConfig, message))
    }
}
