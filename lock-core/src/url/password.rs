use std::path::{Path, PathBuf};

use super::files::read_text;
use crate::base::{MASK, is_invisible, show_path};
use crate::{CredentialsProvider, Error, ErrorKind, Result, Secret};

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
    /// the file may block: see [`read_files`](super::read_files).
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
                    // A value that does not look like a path could be the password itself.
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
            text if text.contains(is_invisible) => Some("the password has a line break or an invisible character"),
            _ => None,
        };
        Ok((password, hint))
    }
}
