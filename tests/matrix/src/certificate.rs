use std::sync::Arc;

use tempfile::TempDir;
use tokio::process::Command;

/// The common name of a [signed](Certificate::signed) certificate, which is rcgen's default.
pub(crate) const SIGNED_NAME: &str = "rcgen self signed cert";

/// A directory with `key.pem`, its certificate `cert.pem`, and the issuer's certificate `ca.pem`.
#[derive(Clone)]
pub struct Certificate(pub Arc<TempDir>);

impl Certificate {
    /// Returns a certificate for 127.0.0.1 that an authority has signed.
    pub fn signed() -> Self {
        let directory = TempDir::new().unwrap();
        lock_lab::write_certificates(directory.path()).unwrap();
        Self(directory.into())
    }

    /// Returns a self-signed certificate with these X.509 `extensions`. It comes from `openssl req -x509`, which by
    /// default marks the certificate as a CA.
    pub async fn self_signed(extensions: &[&str]) -> Self {
        let certificate = Self::from_openssl(&[], extensions).await;
        std::fs::copy(certificate.path(), certificate.ca()).unwrap();
        certificate
    }

    /// Returns a client certificate for another subject, from the authority of this [signed](Self::signed) one.
    pub async fn for_other_subject(&self) -> Self {
        let issuer = ["-CA", &self.ca(), "-CAkey", &self.file("ca.key")];
        let certificate = Self::from_openssl(&issuer, &["basicConstraints=critical,CA:FALSE"]).await;
        std::fs::copy(self.ca(), certificate.ca()).unwrap();
        certificate
    }

    async fn from_openssl(args: &[&str], extensions: &[&str]) -> Self {
        let certificate = Self(TempDir::new().unwrap().into());
        let mut openssl = Command::new("openssl");
        openssl.args("req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes".split(' ')).args(args);
        openssl.args(["-subj", "/CN=other", "-keyout", &certificate.key(), "-out", &certificate.path()]);
        let output = openssl.args(extensions.iter().flat_map(|text| ["-addext", text])).output().await.unwrap();
        assert!(output.status.success(), "{output:?}");
        certificate
    }

    /// Returns a self-signed certificate with the subject alternative names `names`. It is not marked as a CA, so every
    /// backend accepts it.
    pub async fn for_names(names: &str) -> Self {
        Self::self_signed(&["basicConstraints=critical,CA:FALSE", &format!("subjectAltName={names}")]).await
    }

    /// Returns the path of the certificate.
    pub fn path(&self) -> String {
        self.file("cert.pem")
    }

    /// Returns the path of the key.
    pub fn key(&self) -> String {
        self.file("key.pem")
    }

    /// Returns the path of the issuer's certificate.
    pub fn ca(&self) -> String {
        self.file("ca.pem")
    }

    /// Returns the URL options that make a client present this certificate.
    pub fn identity(&self) -> String {
        format!("cert={}&key={}", self.path(), self.key())
    }

    fn file(&self, name: &str) -> String {
        self.0.path().join(name).display().to_string()
    }

    /// Returns the key and the certificate as one PEM text.
    pub(crate) fn bundle(&self) -> String {
        [self.key(), self.path()].map(|file| std::fs::read_to_string(file).unwrap()).concat()
    }
}
