//! Bounded reads of the files that a configuration names.
use std::fs::File;
use std::io::{self, Read};
use std::path::Path;

use tokio::task::spawn_blocking;

use crate::base::show_path;
use crate::{Error, ErrorKind, Result};

/// The size limit for a text file, in MiB. It equals the limit of a Kubernetes ConfigMap or Secret. It is kept low
/// because parsed TOML can be several hundred times larger than its text.
const TEXT_MIB: usize = 1;

/// The size limit for a file with certificates, in MiB. For comparison, a system's whole CA bundle is about 200 KiB.
const PEM_MIB: usize = 16;

/// Marks an error about certificates: a PEM file is unusable, or the server's certificate was rejected.
#[derive(Debug)]
pub struct CertificateFault;

/// Reads a configuration or password file.
///
/// # Errors
///
/// Fails if the file is unreadable, too large or not text. The error contains neither the file's path nor its contents.
pub fn read_text(path: &Path) -> io::Result<String> {
    String::from_utf8(read(path, TEXT_MIB)?).map_err(|_| invalid_encoding())
}

/// Reads a configuration that may embed many certificates, such as a kubeconfig.
///
/// # Errors
///
/// As for [`read_text`].
pub fn read_large_text(path: &Path) -> io::Result<String> {
    String::from_utf8(read(path, PEM_MIB)?).map_err(|_| invalid_encoding())
}

/// Reads a certificate or key file. Comments in it may have any encoding.
///
/// # Errors
///
/// [`ErrorKind::InvalidConfig`] if the file is unreadable or too large.
pub fn read_pem(path: &Path) -> Result<String> {
    let bytes = read(path, PEM_MIB).map_err(|error| {
        let message = format!("cannot read the PEM file {}: {error}", show_path(path));
        Error::new(ErrorKind::InvalidConfig, message).with_marker::<CertificateFault>()
    })?;
    Ok(String::from_utf8_lossy(&bytes).into_owned())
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

/// Reads a file or pipe, and removes any byte order mark. UTF-16, which Windows PowerShell writes, is converted to
/// UTF-8.
fn read(path: &Path, limit_mib: usize) -> io::Result<Vec<u8>> {
    let limit = limit_mib * 1024 * 1024;
    let mut bytes = Vec::new();
    File::open(path)?.take(limit as u64 + 1).read_to_end(&mut bytes)?;
    if bytes.len() > limit {
        let message = format!("file too large: the limit is {limit_mib} MiB");
        return Err(io::Error::new(io::ErrorKind::FileTooLarge, message));
    }
    // The byte order marks of UTF-8, UTF-16LE and UTF-16BE.
    match bytes.as_slice() {
        [0xef, 0xbb, 0xbf, text @ ..] => Ok(text.to_vec()),
        [0xff, 0xfe, text @ ..] => from_utf16(text, u16::from_le_bytes),
        [0xfe, 0xff, text @ ..] => from_utf16(text, u16::from_be_bytes),
        _ => Ok(bytes),
    }
}

fn from_utf16(bytes: &[u8], decode: fn([u8; 2]) -> u16) -> io::Result<Vec<u8>> {
    let (pairs, odd_byte) = bytes.as_chunks();
    if !odd_byte.is_empty() {
        return Err(invalid_encoding());
    }
    let text: Result<String, _> = char::decode_utf16(pairs.iter().copied().map(decode)).collect();
    text.map(String::into_bytes).map_err(|_| invalid_encoding())
}

fn invalid_encoding() -> io::Error {
    io::Error::other("invalid encoding: expected UTF-8")
}
