//! Connection setup for the network backends: DNS, address selection, TLS, HTTP and authentication.
//!
//! This crate is an implementation detail of the backends. Its API may change in any release.
mod auth;
mod credentials;
mod detour;
mod error;
mod host;
#[cfg(feature = "http")]
pub mod http;
mod last_good;
mod primary;
mod race;
mod resolver;
mod stream;
mod timeouts;
mod tls;

pub use auth::Authenticator;
pub use credentials::{CredentialSet, Login};
pub use detour::Detour;
pub use error::{
    MAX_RESPONSE_MIB, TlsFault, TooLarge, io_error, is_bad_signature, is_connection_refused, is_connection_reset,
    is_tls_failure, response_too_large, tls_fault,
};
pub use host::RemoteHost;
pub use last_good::LastGood;
pub use lock_core::internal::ConnectionLog;
pub use primary::find_writable;
pub use race::first_success;
pub use stream::{Stream, StreamStatus};
pub use timeouts::{Deadline, SharedTimeouts};
#[cfg(feature = "_tls")]
pub use tls::{Authorities, ensure_default_provider};
pub use tls::{
    Certificates, HAS_TLS, Pem, ServerCertificate, TlsClient, TlsLoader, check_tls, is_tls_scheme, merge_tls,
    tls_settings, verification_warning,
};
