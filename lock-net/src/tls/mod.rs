//! TLS for a client, if a feature selects a crypto provider.
#[cfg(feature = "_tls")]
mod authorities;
#[cfg(feature = "_tls")]
mod certificate;
#[cfg(feature = "_tls")]
mod client;
#[cfg(not(feature = "_tls"))]
mod disabled;
#[cfg(feature = "_tls")]
mod error_messages;
#[cfg(feature = "_tls")]
mod exclusions;
#[cfg(feature = "_tls")]
mod lenient_chain;
mod pem;
#[cfg(feature = "_tls")]
mod provider;
#[cfg(feature = "_tls")]
mod sections;
mod server_certificate;
mod settings;
#[cfg(feature = "_tls")]
mod trust_settings;
#[cfg(feature = "_tls")]
mod verifier;

#[cfg(feature = "_tls")]
pub use self::authorities::Authorities;
#[cfg(feature = "_tls")]
pub use self::client::{TlsClient, TlsLoader};
#[cfg(not(feature = "_tls"))]
pub(crate) use self::disabled::tls_failure;
#[cfg(not(feature = "_tls"))]
pub use self::disabled::{TlsClient, TlsLoader};
#[cfg(feature = "_tls")]
pub(crate) use self::error_messages::tls_failure;
pub use self::pem::{Certificates, Pem};
#[cfg(feature = "_tls")]
pub use self::provider::ensure_default_provider;
pub use self::server_certificate::ServerCertificate;
pub use self::settings::{HAS_TLS, check_tls, is_tls_scheme, merge_tls, tls_settings, verification_warning};
