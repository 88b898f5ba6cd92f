use std::{fmt, io, iter};

use object_store::Error as StoreError;

use crate::error::Error;

/// The cause of an [`Error::Store`] from an object store.
///
/// It prints only a summary. The original error has the request's URL and the response's body, and so can contain a
/// password or a session token.
#[non_exhaustive]
pub struct ObjectError(StoreError);

impl ObjectError {
    /// Returns the original error. Do not log it.
    pub fn get_ref(&self) -> &object_store::Error {
        &self.0
    }
}

pub(super) fn failed(error: StoreError) -> Error {
    Error::store(ObjectError(error))
}

pub(super) fn io_error_kind(error: &StoreError) -> Option<io::ErrorKind> {
    let causes = iter::successors(Some(error as &dyn std::error::Error), |error| error.source());
    causes.filter_map(|cause| cause.downcast_ref().map(io::Error::kind)).last()
}

impl fmt::Display for ObjectError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self.0 {
            StoreError::NotFound { .. } => "bucket or object not found",
            StoreError::PermissionDenied { .. } => "permission denied",
            StoreError::Unauthenticated { .. } => "authentication failed",
            _ => "request failed",
        })?;
        // `object_store` keeps the status and the body in private types, so they are extracted from its message.
        let text = self.0.to_string();
        for (label, marker) in [("HTTP status", "status code: "), ("code", "<Code>")] {
            if let Some((_, rest)) = text.split_once(marker) {
                let value = rest.split(|c: char| !c.is_ascii_alphanumeric()).next().unwrap_or_default();
                write!(f, ", {label} {value}")?;
            }
        }
        match io_error_kind(&self.0) {
            Some(kind) => write!(f, ": {kind}"),
            None if text.contains("timed out") => f.write_str(": timed out"),
            None => Ok(()),
        }
    }
}

impl fmt::Debug for ObjectError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("ObjectError").field(&self.to_string()).finish()
    }
}

impl std::error::Error for ObjectError {}
