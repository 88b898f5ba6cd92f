//! The hash functions for request signatures. `object_store` has its own, but enabling them would select a TLS provider
//! and require a C compiler.
use hmac::{Hmac, KeyInit};
use object_store::client::{CryptoProvider, DigestAlgorithm, DigestContext, HmacContext, Signer, SigningAlgorithm};
use object_store::{Error, Result};
use sha2::Sha256;
use sha2::digest::{FixedOutput, Update};

/// Ignores the requested digest algorithm, since Signature Version 4 uses only SHA-256.
#[derive(Debug)]
pub(crate) struct Crypto;

impl CryptoProvider for Crypto {
    fn digest(&self, _: DigestAlgorithm) -> Result<Box<dyn DigestContext>> {
        Ok(Box::new(Context { hasher: Sha256::default(), result: None }))
    }

    fn hmac(&self, _: DigestAlgorithm, secret: &[u8]) -> Result<Box<dyn HmacContext>> {
        let hasher = Hmac::new_from_slice(secret).expect("a key can have any length");
        Ok(Box::new(Context { hasher, result: None }))
    }

    fn sign(&self, _: SigningAlgorithm, _: &[u8]) -> Result<Box<dyn Signer>> {
        Err(Error::NotSupported { source: "RSA signatures".into() })
    }
}

struct Context<H> {
    hasher: H,
    /// Stored here because `finish` returns a reference.
    result: Option<[u8; 32]>,
}

impl DigestContext for Context<Sha256> {
    fn update(&mut self, data: &[u8]) {
        self.hasher.update(data);
    }

    fn finish(&mut self) -> Result<&[u8]> {
        Ok(self.result.insert(self.hasher.clone().finalize_fixed().into()))
    }
}

impl HmacContext for Context<Hmac<Sha256>> {
    fn update(&mut self, data: &[u8]) {
        self.hasher.update(data);
    }

    fn finish(&mut self) -> Result<&[u8]> {
        Ok(self.result.insert(self.hasher.clone().finalize_fixed().into()))
    }
}
