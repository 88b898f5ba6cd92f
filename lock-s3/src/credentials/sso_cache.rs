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
    // Some versions of the AWS CLI write `UTC` in place of the `Z`.
    for field in ["expiresAt", "registrationExpiresAt"] {
        if let Some(Value::String(time)) = cached.get_mut(field) {
            *time = time.replace("UTC", "Z");
        }
    }
    Ok(cached)
}

/// Writes the tokens from a refresh response to the cache file, as the AWS CLI does. That is necessary because the old
/// refresh token in the file may no longer work.
pub(super) fn update(path: &Path, response: &[u8]) -> io::Result<()> {
    let response: Value = serde_json::from_slice(response)?;
    let Value::Object(mut cached) = read(path)? else { return Err(io::ErrorKind::InvalidData.into()) };
    let access_token = response["accessToken"].as_str().ok_or(io::ErrorKind::InvalidData)?;
    let seconds = response["expiresIn"].as_u64().ok_or(io::ErrorKind::InvalidData)?;
    let lifetime = u32::try_from(seconds).map_err(|_| io::ErrorKind::InvalidData)?;

    let expiry = humantime::format_rfc3339_seconds(Clock::wall() + Duration::from_secs(lifetime.into()));
    cached.insert("accessToken".into(), access_token.into());
    cached.insert("expiresAt".into(), expiry.to_string().into());
    if let Some(token) = response["refreshToken"].as_str() {
        cached.insert("refreshToken".into(), token.into());
    }
    replace_file(path, &Value::Object(cached).to_string())
}

/// Replaces a file atomically with one that only its owner can read.
fn replace_file(path: &Path, content: &str) -> io::Result<()> {
    let mut file = NamedTempFile::new_in(path.with_file_name(""))?;
    file.write_all(content.as_bytes())?;
    // Keep the file's owner. Otherwise, after a run as root under sudo, the user could no longer read the file.
    #[cfg(unix)]
    {
        use std::os::unix::fs::{MetadataExt, fchown};
        fchown(&file, Some(path.metadata()?.uid()), None)?;
    }
    file.persist(path)?;
    Ok(())
}
