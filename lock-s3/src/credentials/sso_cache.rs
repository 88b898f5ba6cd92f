//! The file in which `aws sso login` keeps a token.
use std::io::{self, Write};
use std::path::Path;
use std::time::Duration;

use lock_core::Clock;
use lock_core::internal::read_text;
use serde_json::Value;
use tempfile::NamedTempFile;

pub(super) fn read(path: &Path) -> io::Result<Value> {
    let mut cached: Value = read_text(path)?.parse().map_err(|_| io::ErrorKind::InvalidData)?;
    // Some versions of the AWS CLI write this in place of the `Z`.
    for field in ["expiresAt", "registrationExpiresAt"] {
        if let Some(Value::String(time)) = cached.get_mut(field) {
            *time = time.replace("UTC", "Z");
        }
    }
    Ok(cached)
}

/// Stores the response to a refresh, as the AWS CLI does. The old refresh token may no longer work.
pub(super) fn update(path: &Path, response: &[u8]) -> io::Result<()> {
    let response: Value = serde_json::from_slice(response)?;
    let lifetime = response["expiresIn"].as_u64().and_then(|seconds| u32::try_from(seconds).ok());
    let (Value::Object(mut cached), Some(token), Some(lifetime)) =
        (read(path)?, response["accessToken"].as_str(), lifetime)
    else {
        return Err(io::ErrorKind::InvalidData.into());
    };
    let expiry = humantime::format_rfc3339_seconds(Clock::wall() + Duration::from_secs(lifetime.into()));
    cached.insert("accessToken".into(), token.into());
    cached.insert("expiresAt".into(), expiry.to_string().into());
    if let Some(token) = response["refreshToken"].as_str() {
        cached.insert("refreshToken".into(), token.into());
    }
    // Only its owner can read it, and other processes see either the old file or the new one.
    let mut file = NamedTempFile::new_in(path.with_file_name(""))?;
    file.write_all(Value::Object(cached).to_string().as_bytes())?;
    // As root under sudo, this keeps the file readable for the user.
    #[cfg(unix)]
    {
        use std::os::unix::fs::{MetadataExt, fchown};
        fchown(&file, Some(path.metadata()?.uid()), None)?;
    }
    file.persist(path)?;
    Ok(())
}
