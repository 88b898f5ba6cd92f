//! Reads the trusted certificates from a CA file or from the system, and records what it has to skip.
use std::collections::HashSet;
use std::path::{Path, PathBuf};
use std::{env, fs};

use lock_core::internal::show_path;
use lock_core::{Error, ErrorKind, Result};
use rustls::RootCertStore;
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject;

use super::certificate::public_key;
use super::pem::Pem;
use super::trust_settings;

/// The limits for all directories in `SSL_CERT_DIR` together. A system's directory has about 300 files and 1 MiB.
const MAX_DIRECTORY_FILES: usize = 50_000;
const MAX_DIRECTORY_MIB: u64 = 64;

/// How many omissions an error lists.
const SHOWN_OMISSIONS: usize = 3;

/// The certificates by which servers are verified.
#[derive(Debug)]
pub struct Authorities {
    pub(super) certificates: Vec<CertificateDer<'static>>,
    pub(super) roots: RootCertStore,
    /// The public keys of the certificates whose trust settings exclude server authentication.
    pub(super) rejected_keys: HashSet<Vec<u8>>,
    /// As in OpenSSL, the first copy of a certificate decides whether it is trusted.
    seen: HashSet<Vec<u8>>,
    /// What has been skipped, and why.
    omissions: Vec<String>,
}

impl Authorities {
    /// Reads the `ca` file, or else the system's certificates. This may block.
    ///
    /// # Errors
    ///
    /// `InvalidConfig` if the file is damaged, or if no certificate is trusted.
    pub fn read(ca: Option<&Pem>) -> Result<Self> {
        let mut authorities = Self::new();
        let Some(file) = ca else { return authorities.and_system() };
        authorities.add_sections(file.sections()?, file.count_certificates(), &file.origin);
        if authorities.roots.is_empty() { Err(file.invalid(&authorities.note())) } else { Ok(authorities) }
    }

    /// Reads a file like [`read`](Self::read), but an invalid one counts as skipped.
    pub(super) fn read_optional(ca: Option<&Pem>) -> Self {
        match ca.map(|file| Self::read(Some(file))) {
            Some(Ok(authorities)) => authorities,
            Some(Err(error)) => Self { omissions: vec![error.to_string()], ..Self::new() },
            None => Self::new(),
        }
    }

    /// Returns the trusted certificates.
    pub fn certificates(&self) -> &[CertificateDer<'static>] {
        &self.certificates
    }

    /// Returns whether the trust settings of any certificate exclude server authentication.
    pub fn has_rejections(&self) -> bool {
        !self.rejected_keys.is_empty()
    }

    /// Returns the end of an error message that lists what was skipped. It is empty if nothing was.
    pub(super) fn note(&self) -> String {
        if self.omissions.is_empty() {
            return String::new();
        }
        let shown = &self.omissions[..self.omissions.len().min(SHOWN_OMISSIONS)];
        format!("; some certificates were skipped: {}", shown.join("; "))
    }

    /// Adds the system's certificates, and fails if there are still none.
    pub(super) fn and_system(mut self) -> Result<Self> {
        // A file that is used beside the system's certificates does not hide any of them.
        self.seen.clear();
        let file = env::var_os("SSL_CERT_FILE");
        let mut directories = Vec::from_iter(env::split_paths(&env::var_os("SSL_CERT_DIR").unwrap_or_default()));
        directories.retain(|directory| !directory.as_os_str().is_empty());
        // rustls-native-certs would read the files that these variables name without a limit.
        if let Some(file) = &file {
            self.add_path(file.as_ref());
        }
        self.add_directories(&directories);
        if file.is_none() && directories.is_empty() {
            let native = rustls_native_certs::load_native_certs();
            self.omissions.extend(native.errors.iter().map(|error| format!("{} of the system", error.context)));
            let total = native.certs.len();
            self.add_sections(native.certs, total, "the system's store");
        }

        if self.roots.is_empty() {
            let message = "the system has no trusted certificates; name a file with the option \"ca\"";
            return Err(Error::new(ErrorKind::InvalidConfig, format!("{message}{}", self.note())));
        }
        Ok(self)
    }

    fn new() -> Self {
        Self {
            certificates: Vec::new(),
            roots: RootCertStore::empty(),
            rejected_keys: HashSet::new(),
            seen: HashSet::new(),
            omissions: Vec::new(),
        }
    }

    fn add_directories(&mut self, directories: &[PathBuf]) {
        let mut paths = Vec::new();
        for directory in directories {
            match fs::read_dir(directory) {
                Ok(entries) => paths.extend(entries.take(MAX_DIRECTORY_FILES + 1).flatten().map(|entry| entry.path())),
                Err(error) => self.omissions.push(format!("cannot read {}: {error}", show_path(directory))),
            }
            if paths.len() > MAX_DIRECTORY_FILES {
                paths.truncate(MAX_DIRECTORY_FILES);
                self.omissions.push(format!("too many files in SSL_CERT_DIR: the limit is {MAX_DIRECTORY_FILES}"));
                break;
            }
        }

        let regular = |path: PathBuf| Some((fs::metadata(&path).ok().filter(fs::Metadata::is_file)?.len(), path));
        let mut files = Vec::from_iter(paths.into_iter().filter_map(regular));
        // The smallest come first, so that a large unrelated file does not displace a certificate.
        files.sort();
        let mut total = 0;
        for (size, path) in files {
            total += size;
            if total > MAX_DIRECTORY_MIB * 1024 * 1024 {
                self.omissions.push(format!("SSL_CERT_DIR is too large: the limit is {MAX_DIRECTORY_MIB} MiB"));
                break;
            }
            if is_hash_link(&path) { self.add_path(&path) } else { self.add_plain_certificates(&path) }
        }
    }

    /// Adds the undamaged certificates in a file of the system.
    fn add_path(&mut self, path: &Path) {
        match Pem::read(path) {
            Ok(file) => {
                let text = file.normalized();
                let sections = CertificateDer::pem_slice_iter(text.expose().as_bytes()).flatten().collect();
                self.add_sections(sections, file.count_certificates(), &file.origin);
            }
            Err(error) => self.omissions.push(error.to_string()),
        }
    }

    /// Adds the plain certificates in a file of `SSL_CERT_DIR` that OpenSSL would not read, like rustls-native-certs.
    fn add_plain_certificates(&mut self, path: &Path) {
        match Pem::read(path) {
            Ok(file) => {
                let sections = Vec::from_iter(CertificateDer::pem_slice_iter(file.text.expose().as_bytes()).flatten());
                let total = sections.len();
                self.add_sections(sections, total, &file.origin);
            }
            Err(error) => self.omissions.push(error.to_string()),
        }
    }

    /// Adds the readable `sections` of a source that has `total` certificates.
    fn add_sections(&mut self, sections: Vec<CertificateDer<'static>>, total: usize, origin: &str) {
        let mut malformed = total.saturating_sub(sections.len());
        let mut rejected = 0;
        for section in sections {
            let Ok((der, is_trusted)) = trust_settings::split(&section) else {
                malformed += 1;
                continue;
            };
            if !self.seen.insert(der.to_vec()) {
                continue;
            }
            let certificate = CertificateDer::from(der.to_vec());
            // A certificate that was issued again has the key of the rejected one.
            let has_rejected_key =
                self.has_rejections() && public_key(&certificate).is_some_and(|key| self.rejected_keys.contains(&key));
            if is_trusted && !has_rejected_key {
                // A certificate that cannot be a root can still be pinned.
                if self.roots.add(certificate.clone()).is_err() {
                    malformed += 1;
                }
                self.certificates.push(certificate);
            } else {
                rejected += 1;
                self.rejected_keys.extend(public_key(&certificate));
            }
        }

        if malformed > 0 {
            self.omissions.push(format!("{malformed} in {origin} (malformed, or BEGIN does not start a line)"));
        }
        if rejected > 0 {
            self.omissions.push(format!("{rejected} in {origin} (trust settings exclude server authentication)"));
        }
    }
}

/// Returns whether a file has a name by which OpenSSL looks up a certificate, such as `5ad8a5d6.0`.
fn is_hash_link(path: &Path) -> bool {
    let name = path.file_name().unwrap_or_default().to_string_lossy();
    let Some((hash, number)) = name.split_once('.') else { return false };
    hash.len() == 8 && u32::from_str_radix(hash, 16).is_ok() && number.parse::<u32>().is_ok()
}
