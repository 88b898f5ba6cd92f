//! Chooses the crypto provider. The choice is not left to rustls, which panics if it has to choose in a build that
//! contains two providers.
#![cfg_attr(not(feature = "aws-lc-rs"), allow(deprecated, reason = "ring lacks post-quantum key exchange"))]
use std::sync::Arc;

use rustls::crypto::CryptoProvider;
#[cfg(feature = "aws-lc-rs")]
use rustls::crypto::aws_lc_rs::default_provider;
#[cfg(not(feature = "aws-lc-rs"))]
use rustls::crypto::ring::default_provider;

/// Returns the process-wide provider if there is one, and otherwise that of the enabled feature.
pub(super) fn provider() -> Arc<CryptoProvider> {
    CryptoProvider::get_default().cloned().unwrap_or_else(|| Arc::new(default_provider()))
}

/// Installs a process-wide provider, unless one is already installed. Call this before using a client crate that leaves
/// the choice of the provider to rustls.
pub fn ensure_default_provider() {
    let _ = default_provider().install_default();
}
