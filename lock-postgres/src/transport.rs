//! The byte stream that tokio-postgres runs on.
use std::io;
use std::pin::Pin;
use std::task::{Context, Poll};

use lock_core::Result;
use lock_net::{ServerCertificate, Stream, TlsClient};
use sha2::{Digest, Sha256, Sha384, Sha512};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio_postgres::tls::{ChannelBinding, TlsStream};

// The object identifiers of signature algorithms.
const RSA_SHA1: &str = "1.2.840.113549.1.1.5";
const RSA_SHA256: &str = "1.2.840.113549.1.1.11";
const RSA_SHA384: &str = "1.2.840.113549.1.1.12";
const RSA_SHA512: &str = "1.2.840.113549.1.1.13";
const ECDSA_SHA1: &str = "1.2.840.10045.4.1";
const ECDSA_SHA256: &str = "1.2.840.10045.4.3.2";
const ECDSA_SHA384: &str = "1.2.840.10045.4.3.3";
const ECDSA_SHA512: &str = "1.2.840.10045.4.3.4";

pub(crate) struct Transport {
    stream: Stream,
    certificate: Option<ServerCertificate>,
}

impl Transport {
    pub(crate) fn new(stream: Stream) -> Self {
        Self { stream, certificate: None }
    }

    pub(crate) async fn start_tls(self, client: &TlsClient) -> Result<Self> {
        let (stream, certificate) = self.stream.start_tls(client).await?;
        Ok(Self { stream, certificate })
    }
}

impl TlsStream for Transport {
    fn channel_binding(&self) -> ChannelBinding {
        match self.certificate.as_ref().and_then(end_point_hash) {
            Some(hash) => ChannelBinding::tls_server_end_point(hash),
            None => ChannelBinding::none(),
        }
    }
}

/// Computes `tls-server-end-point` (RFC 5929), which uses the hash function of the certificate's signature.
fn end_point_hash(certificate: &ServerCertificate) -> Option<Vec<u8>> {
    let der = &certificate.der;
    match certificate.signature_algorithm.as_str() {
        // The RFC replaces SHA-1 with SHA-256.
        RSA_SHA1 | ECDSA_SHA1 | RSA_SHA256 | ECDSA_SHA256 => Some(Sha256::digest(der).to_vec()),
        RSA_SHA384 | ECDSA_SHA384 => Some(Sha384::digest(der).to_vec()),
        RSA_SHA512 | ECDSA_SHA512 => Some(Sha512::digest(der).to_vec()),
        _ => None,
    }
}

impl AsyncRead for Transport {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_read(cx, buf)
    }
}

impl AsyncWrite for Transport {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write(cx, buf)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }
}
