//! The hashes for request signatures. Those of `object_store` would select a TLS provider, and need a C compiler.
use hmac::{Hmac, KeyInit};
use object_store::client::{CryptoProvider, DigestAlgorithm, DigestContext, HmacContext, Signer, SigningAlgorithm};
use object_store::{Error, Result};
use sha2::Sha256;
use sha2::digest::{FixedOutput, Update};

/// Signature Version 4 uses only SHA-256.
#[derive(Debug)]
pub(crate) struct Crypto;

impl CryptoProvider for Crypto {
    fn digest(&self, _: DigestAlgorithm) -> Result<Box<dyn DigestContext>> {
        Ok(Box::new(Context(Sha256::default(), None)))
    }

    fn hmac(&self, _: DigestAlgorithm, secret: &[u8]) -> Result<Box<dyn HmacContext>> {
        Ok(Box::new(Context(Hmac::new_from_slice(secret).expect("a key can have any length"), None)))
    }

    fn sign(&self, _: SigningAlgorithm, _: &[u8]) -> Result<Box<dyn Signer>> {
        Err(Error::NotSupported { source: "RSA signatures".into() })
    }
}

/// A hash function, and its result.
struct Context<H>(H, Option<[u8; 32]>);

impl DigestContext for Context<Sha256> {
    fn update(&mut self, data: &[u8]) {
        self.0.update(data);
    }

    fn finish(&mut self) -> Result<&[u8]> {
        Ok(self.1.insert(self.0.clone().finalize_fixed().into()))
    }
}

impl HmacContext for Context<Hmac<Sha256>> {
    fn update(&mut self, data: &[u8]) {
        self.0.update(data);
    }

    fn finish(&mut self) -> Result<&[u8]> {
        Ok(self.1.insert(self.0.clone().finalize_fixed().into()))
    }
}
