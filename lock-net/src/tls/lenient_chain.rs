//! Verifies the chain of a server certificate that OpenSSL accepts and rustls refuses.
//!
//! Before version 3.2, `openssl x509 -req` writes X.509 version 1, and `openssl req -x509 -CA` marks its result as an
//! authority. PostgreSQL and MySQL servers often have such certificates. This check is only for connections that verify
//! no host name, and it refuses an intermediate with name constraints.
use rustls::pki_types::{CertificateDer, SignatureVerificationAlgorithm, UnixTime};
use x509_cert::certificate::Version;
use x509_cert::der::oid::db::rfc5280::{
    ID_CE_BASIC_CONSTRAINTS, ID_CE_EXT_KEY_USAGE, ID_CE_KEY_USAGE, ID_CE_NAME_CONSTRAINTS, ID_CE_SUBJECT_ALT_NAME,
};
use x509_cert::der::{Decode, Encode};
use x509_cert::ext::pkix::{BasicConstraints, KeyUsage};

use super::certificate::{Certificate, check_validity};

/// The same limit as in rustls.
const MAX_INTERMEDIATES: usize = 6;

pub(super) struct LenientChain<'a> {
    /// The certificates in the `ca` file.
    pub(super) authorities: &'a [CertificateDer<'static>],
    /// The other certificates that the server has sent.
    pub(super) intermediates: &'a [CertificateDer<'a>],
    pub(super) algorithms: &'a [&'static dyn SignatureVerificationAlgorithm],
    pub(super) now: UnixTime,
}

impl LenientChain<'_> {
    /// Returns the parsed certificate, if it is of a kind that rustls refuses, and its chain leads to an authority. The
    /// caller has to check the certificate's own validity.
    pub(super) fn verify(&self, der: &CertificateDer<'_>) -> Option<Certificate> {
        let server = Certificate::from_der(der).ok()?;
        let is_refused_by_rustls = server.tbs_certificate().version() == Version::V1 || constraints(&server).is_some();
        if !is_refused_by_rustls || !has_only_known_rules(&server) {
            return None;
        }

        let mut last = server.clone();
        for depth in 0..=MAX_INTERMEDIATES {
            if parse(self.authorities).any(|authority| self.has_signed(&authority, &last)) {
                return Some(server);
            }
            let mut intermediates = parse(self.intermediates).take(MAX_INTERMEDIATES);
            last = intermediates.find(|issuer| self.may_sign(issuer, depth) && self.has_signed(issuer, &last))?;
        }
        None
    }

    /// Returns whether `issuer` is a valid authority that may have `depth` intermediates below it.
    fn may_sign(&self, issuer: &Certificate, depth: usize) -> bool {
        let Some(constraints) = constraints(issuer) else { return false };
        let allows_depth = constraints.path_len_constraint.is_none_or(|limit| depth <= usize::from(limit));
        let allows_signing = match issuer.tbs_certificate().get_extension::<KeyUsage>() {
            Ok(Some((_is_critical, usage))) => usage.key_cert_sign(),
            Ok(None) => true,
            Err(_) => false,
        };
        allows_depth && allows_signing && has_only_known_rules(issuer) && check_validity(issuer, self.now).is_ok()
    }

    fn has_signed(&self, issuer: &Certificate, certificate: &Certificate) -> bool {
        let issuer = issuer.tbs_certificate();
        let contents = certificate.tbs_certificate();
        if issuer.subject() != contents.issuer() {
            return false;
        }
        let (Ok(message), Some(signature)) = (contents.to_der(), certificate.signature().as_bytes()) else {
            return false;
        };
        let key = issuer.subject_public_key_info().subject_public_key.raw_bytes();
        self.algorithms.iter().any(|algorithm| algorithm.verify_signature(key, &message, signature).is_ok())
    }
}

fn parse(certificates: &[CertificateDer<'_>]) -> impl Iterator<Item = Certificate> {
    certificates.iter().filter_map(|der| Certificate::from_der(der).ok())
}

/// Returns the basic constraints, if they mark the certificate as an authority.
fn constraints(certificate: &Certificate) -> Option<BasicConstraints> {
    let (_is_critical, constraints) = certificate.tbs_certificate().get_extension::<BasicConstraints>().ok()??;
    if constraints.ca { Some(constraints) } else { None }
}

/// Returns false if an extension restricts the certificate in a way that is not checked here.
fn has_only_known_rules(certificate: &Certificate) -> bool {
    let known = [ID_CE_BASIC_CONSTRAINTS, ID_CE_EXT_KEY_USAGE, ID_CE_KEY_USAGE, ID_CE_SUBJECT_ALT_NAME];
    let mut extensions = certificate.tbs_certificate().extensions().into_iter().flatten();
    extensions.all(|it| it.extn_id != ID_CE_NAME_CONSTRAINTS && (!it.critical || known.contains(&it.extn_id)))
}
