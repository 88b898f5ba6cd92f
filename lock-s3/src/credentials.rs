//! Fetches the keys that sign requests.
use std::sync::Arc;
use std::time::Duration;

use hyper::header::HeaderValue;
use lock_core::{Credentials, Error, ErrorKind, Password, Result, Secret, Tls, read_files};
use lock_net::SharedTimeouts;
use lock_net::http::Endpoint;
use object_store::aws::{AmazonS3ConfigKey as Setting, AwsCredential};
use tokio::time::timeout;

use crate::error::{from_store, invalid};
use crate::transport::Transport;

/// Outside EC2, requests for instance metadata often get no response at all.
const INSTANCE_TIMEOUT: Duration = Duration::from_secs(2);

#[allow(clippy::large_enum_variant, reason = "a client has only one, and the sizes differ between platforms")]
pub(crate) enum KeySource {
    /// The access key ID and the secret of the URL, or the application's provider.
    Configured(Secret, Password),
    Static(Credentials),
    Issued {
        endpoint: Endpoint,
        tls: Tls,
        issuer: Issuer,
    },
}

/// A service that issues temporary keys.
pub(crate) enum Issuer {
    WebIdentity { token_file: String, role: String, session: String },
    Container { path: String, token: Option<Password> },
    Instance,
}

impl KeySource {
    pub(crate) const ADVICE: &str = "set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or for a profile run \
                                     eval \"$(aws configure export-credentials --format env)\"";

    /// Keys for a web identity last an hour. The platforms replace theirs several minutes before they expire.
    pub(crate) fn refresh_interval(&self) -> Duration {
        let is_sts = matches!(self, Self::Issued { issuer: Issuer::WebIdentity { .. }, .. });
        Duration::from_secs(if is_sts { 30 * 60 } else { 60 })
    }

    pub(crate) async fn fetch(&self, timeouts: &SharedTimeouts) -> Result<AwsCredential> {
        let convert = |keys: &Credentials, id: &str| {
            let token = keys.session_token.as_ref().map(Secret::expose);
            validated(keys.user.as_deref().unwrap_or(id), keys.password.expose(), token)
        };
        match self {
            Self::Configured(id, Password::Provider(provider)) => convert(&provider.fetch().await?, id.expose()),
            Self::Configured(id, secret) => validated(id.expose(), read(secret.clone()).await?.expose(), None),
            Self::Static(keys) => convert(keys, ""),
            Self::Issued { endpoint, tls, issuer } => {
                let keys = issuer.request(Transport::new(endpoint, tls, timeouts).await?).await?;
                validated(&keys.key_id, &keys.secret_key, keys.token.as_deref())
            }
        }
    }
}

impl Issuer {
    /// `object_store` implements each protocol, but `transport` alone decides which server gets the requests.
    async fn request(&self, mut transport: Transport) -> Result<Arc<AwsCredential>> {
        let endpoint = transport.pool.endpoint().to_string();
        let (context, settings) = match self {
            Self::WebIdentity { token_file, role, session } => {
                // `object_store` reads it again, but its errors cannot be shown.
                let token = read(Password::InFile(token_file.into())).await;
                transport.secret = Some(token.map_err(|error| error.in_context("AWS_WEB_IDENTITY_TOKEN_FILE"))?);
                let names =
                    [Setting::StsEndpoint, Setting::WebIdentityTokenFile, Setting::RoleArn, Setting::RoleSessionName];
                ("cannot assume AWS_ROLE_ARN", names.into_iter().zip([&endpoint, token_file, role, session]).collect())
            }
            Self::Container { path, token } => {
                if let Some(token) = token {
                    let token = read(token.clone()).await?;
                    let header = HeaderValue::from_str(token.expose());
                    transport.authorization =
                        Some(header.map_err(|_| invalid("invalid container authorization token"))?);
                    transport.secret = Some(token);
                }
                ("no container credentials", vec![(Setting::ContainerCredentialsRelativeUri, path)])
            }
            Self::Instance => ("no credentials, and no instance role", vec![(Setting::MetadataEndpoint, &endpoint)]),
        };
        let builder = settings.into_iter().fold(transport.builder(), |it, (name, value)| it.with_config(name, value));
        let client = builder.with_bucket_name("unused").build().map_err(from_store)?;
        let keys = async { client.credentials().get_credential().await.map_err(from_store) };
        if !matches!(self, Self::Instance) {
            return keys.await.map_err(|error| error.in_context(context));
        }
        let timed_out = |_| Err(Error::new(ErrorKind::Unavailable, format!("no response from {endpoint}")).lasting());
        let explain = |error: Error| {
            let explained = Error::new(error.kind(), format!("{context} ({error}); {}", KeySource::ADVICE));
            if error.is_hiccup() { explained } else { explained.lasting() }
        };
        timeout(INSTANCE_TIMEOUT, keys).await.unwrap_or_else(timed_out).map_err(explain)
    }
}

async fn read(password: Password) -> Result<Secret> {
    read_files(move || password.read()).await
}

/// `object_store` panics on a value that is invalid in a header.
fn validated(id: &str, secret: &str, token: Option<&str>) -> Result<AwsCredential> {
    if id.is_empty() || !id.bytes().chain(token.unwrap_or_default().bytes()).all(|byte| byte.is_ascii_graphic()) {
        return Err(invalid("invalid access key ID or session token: expected one word of ASCII"));
    }
    Ok(AwsCredential { key_id: id.to_owned(), secret_key: secret.to_owned(), token: token.map(str::to_owned) })
}
