//! TLS settings. With the feature `tls-aws-lc-rs`, zookeeper-client runs TLS itself. Without that feature, a
//! [tunnel](super::tls_tunnel) runs TLS.
use std::fmt;

use lock_core::{Error, ErrorKind, Result, Tls};

/// The client crate's last valid TLS settings.
#[derive(Default)]
pub(crate) struct Certificates {
    #[cfg(feature = "tls-aws-lc-rs")]
    pub(super) options: lock_net::LastGood<Option<zookeeper_client::TlsOptions>>,
}

impl fmt::Debug for Certificates {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Certificates").finish_non_exhaustive()
    }
}

pub(crate) fn check_supported(tls: &Tls) -> Result<()> {
    let (option, remedy) = if tls.server_name().is_some() {
        ("tls_server_name", "use a name from the certificate as the host")
    } else if !tls.verifies_server() {
        ("tls_verify=false", "set ca= to the certificate of the server or of its authority")
    } else {
        return Ok(());
    };
    let message = format!("{option} is not supported on ZooKeeper, whose client crate has no such setting; {remedy}");
    Err(Error::new(ErrorKind::InvalidConfig, message))
}

/// Converts the certificates into the client crate's settings. It may block to read the system's trust store.
///
/// Returns `None` if the trust settings of a certificate reject it. Only the tunnel can enforce that.
#[cfg(feature = "tls-aws-lc-rs")]
pub(super) fn read_options(loader: &lock_net::TlsLoader) -> Result<Option<zookeeper_client::TlsOptions>> {
    let files = loader.files().expect("the authenticator has read the files")?;
    let authorities = lock_net::Authorities::read(files.ca.as_ref())?;
    if authorities.has_rejections() {
        return Ok(None);
    }
    let mut trusted = encode("CERTIFICATE", authorities.certificates());
    if let Some(file) = &files.ca {
        trusted += &encode("X509 CRL", &file.revocation_lists()?);
    }
    // Discard the parser's own error, since it can quote a private key.
    let invalid = |option: &str| {
        let message = format!("invalid PEM file for {option}: expected certificates or an unencrypted key");
        Error::new(ErrorKind::InvalidConfig, message)
    };
    let options = zookeeper_client::TlsOptions::new().with_pem_ca(&trusted).map_err(|_| invalid("ca"))?;
    let Some((certificate, key)) = &files.identity else { return Ok(Some(options)) };
    let chain = encode("CERTIFICATE", &certificate.chain()?);
    options.with_pem_identity(&chain, key.normalized().expose()).map(Some).map_err(|_| invalid("cert or key"))
}

#[cfg(feature = "tls-aws-lc-rs")]
fn encode(label: &str, sections: &[impl AsRef<[u8]>]) -> String {
    sections.iter().map(|der| pem::encode(&pem::Pem::new(label, der.as_ref()))).collect()
}
