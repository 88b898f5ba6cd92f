//! Finds the sections of a PEM file as OpenSSL does.
use lock_core::internal::CertificateFault;
use lock_core::{Error, ErrorKind, Result, Secret};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, CertificateRevocationListDer};

use super::pem::Pem;
use super::trust_settings;

const CERTIFICATE_LABELS: [&str; 3] = ["CERTIFICATE", "TRUSTED CERTIFICATE", "X509 CERTIFICATE"];

impl Pem {
    /// Returns the text in the form that rustls reads. No line starts with a byte order mark, which a file from Windows
    /// leaves when it is appended, or ends in whitespace. Each certificate has the label `CERTIFICATE`.
    pub fn normalized(&self) -> Secret {
        let mut text = String::new();
        for line in self.text.expose().split(['\r', '\n']) {
            let line = line.trim_start_matches('\u{feff}');
            let line = line.trim_end_matches(|last: char| last.is_whitespace() || last.is_control());
            if let Some((boundary @ ("-----BEGIN" | "-----END"), rest)) = line.split_once(' ')
                && let Some(end) = strip_certificate_label(rest)
            {
                text.extend([boundary, " CERTIFICATE-----", end]);
            } else {
                text.push_str(line);
            }
            text.push('\n');
        }
        Secret::new(text)
    }

    /// Returns the certificates of a client, without any trust settings.
    ///
    /// # Errors
    ///
    /// `InvalidConfig` if a section is damaged.
    pub fn chain(&self) -> Result<Vec<CertificateDer<'static>>> {
        let without_settings = |section: CertificateDer<'static>| match trust_settings::split(&section) {
            Ok((certificate, _is_trusted)) => certificate.to_vec().into(),
            Err(_) => section,
        };
        Ok(self.sections()?.into_iter().map(without_settings).collect())
    }

    /// Returns the revocation lists.
    ///
    /// # Errors
    ///
    /// `InvalidConfig` if a section is damaged.
    pub fn revocation_lists(&self) -> Result<Vec<CertificateRevocationListDer<'static>>> {
        self.sections()
    }

    /// Returns the sections of the type `T`, or an error if one is damaged, as it is while the file is being written.
    pub(super) fn sections<T: PemObject>(&self) -> Result<Vec<T>> {
        let parse = |text: &Secret| T::pem_slice_iter(text.expose().as_bytes()).collect::<Result<Vec<_>, _>>();
        // Older releases ignore the sections that only the normalized text has, so damage to one of those is no error.
        // But none of them is used then, since the damaged one may reject what another one trusts.
        parse(&self.normalized()).or_else(|_| parse(&self.text)).map_err(|_| self.invalid(""))
    }

    /// Counts the certificates that a person sees. That includes those that are indented, or appended in UTF-16.
    pub(super) fn count_certificates(&self) -> usize {
        self.text.expose().replace('\0', "").split("BEGIN ").skip(1).filter_map(strip_certificate_label).count()
    }

    /// Returns the error for a file that cannot be parsed. It omits the parser's own error, which can quote a private
    /// key.
    pub(super) fn invalid(&self, note: &str) -> Error {
        let message = format!("invalid PEM file {}: expected certificates or an unencrypted key{note}", self.origin);
        Error::new(ErrorKind::InvalidConfig, message).with_marker::<CertificateFault>()
    }
}

/// Removes the label of a certificate and the dashes after it from the text that follows `BEGIN` or `END`.
fn strip_certificate_label(rest: &str) -> Option<&str> {
    CERTIFICATE_LABELS.iter().find_map(|label| rest.strip_prefix(label)?.strip_prefix("-----"))
}
