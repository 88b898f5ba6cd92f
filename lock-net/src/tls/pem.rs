//! Certificates and keys in memory, for a configuration that embeds them.
use std::path::Path;

use lock_core::internal::{read_pem, show_path};
use lock_core::{Result, Secret, Tls};

/// PEM text.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Pem {
    /// The certificates or the key.
    pub text: Secret,
    /// The name of the file, for error messages.
    pub origin: String,
}

impl Pem {
    /// Reads a file, which may block.
    ///
    /// # Errors
    ///
    /// `InvalidConfig` if it is unreadable.
    pub fn read(file: &Path) -> Result<Self> {
        Ok(Self { text: Secret::new(read_pem(file)?), origin: show_path(file) })
    }
}

/// The contents of the files that a [`Tls`] names.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Certificates {
    /// The trusted authorities, or `None` for those of the system.
    pub ca: Option<Pem>,
    /// The client's certificate and key.
    pub identity: Option<(Pem, Pem)>,
}

impl Certificates {
    /// Reads the files, which may block.
    ///
    /// # Errors
    ///
    /// `InvalidConfig` if a file is unreadable.
    pub fn read(tls: &Tls) -> Result<Self> {
        let ca = match tls.ca() {
            Some(file) if tls.verifies_server() => Some(Pem::read(file)?),
            _ => None,
        };
        let Some((certificate, key)) = tls.identity() else { return Ok(Self { ca, identity: None }) };
        let key = Pem::read(key)?;
        Ok(Self { ca, identity: Some((Pem::read(certificate)?, key)) })
    }
}
