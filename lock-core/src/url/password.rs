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
                    // Mask a value that does not look like a path, since it could be the password itself.
                    let is_path = file.is_absolute() || file.ancestors().any(Path::exists);
                    let shown_path = if is_path { show_path(file) } else { format!("{MASK} in the working directory") };
                    let message = format!("cannot read the password file {shown_path}: {error}");
                    Err(Error::new(ErrorKind::InvalidConfig, message))
                }
            },
        }
    }

    /// Reads the password. If the password looks like a mistake, also returns a hint, which the caller reports if the
    /// server rejects the password. The password itself is returned unchanged, since it might be correct.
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
