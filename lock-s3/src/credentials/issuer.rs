//! The services that issue keys for a web identity, a container or an instance.
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use hyper::header::HeaderValue;
use lock_core::{Error, ErrorKind, Password, Result, Secret, read_files};
use lock_net::http::Endpoint;
use object_store::aws::{AmazonS3ConfigKey as Setting, AwsCredential};
use tokio::time::timeout;
use url::Position;

use super::keys::{Keys, SESSION_NAME, Services};
use crate::environment::{Environment, parse_url};
use crate::error::{from_store, invalid};
use crate::profile::Profile;
use crate::transport::Transport;

/// The timeout for the instance metadata service. It is short because, outside EC2, requests to that service often get
/// no response at all.
const INSTANCE_TIMEOUT: Duration = Duration::from_secs(2);

const ECS_AGENT: &str = "169.254.170.2";

/// The hosts to which a container's authorization token may be sent without TLS: the agents of ECS and EKS, and the
/// loopback addresses.
const CONTAINER_HOSTS: [&str; 6] = [ECS_AGENT, "169.254.170.23", "[fd00:ec2::23]", "localhost", "127.0.0.1", "[::1]"];

pub(crate) enum Issuer {
    WebIdentity { token_file: String, role: String, session: String },
    Container { endpoint: Endpoint, path: String, token: Option<Password> },
    Instance(Endpoint),
}

impl Issuer {
    pub(super) const ADVICE: &str = "set AWS_PROFILE, or AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY";

    pub(crate) fn web_identity(environment: &Environment) -> Result<Option<Self>> {
        let Some(token_file) = environment.get("AWS_WEB_IDENTITY_TOKEN_FILE") else { return Ok(None) };
        let role = environment.require("AWS_ROLE_ARN")?.to_owned();
        let session = environment.get("AWS_ROLE_SESSION_NAME").unwrap_or(SESSION_NAME).to_owned();
        Ok(Some(Self::WebIdentity { token_file: token_file.to_owned(), role, session }))
    }

    pub(crate) fn container(environment: &Environment) -> Result<Option<Self>> {
        let relative = environment
            .get("AWS_CONTAINER_CREDENTIALS_RELATIVE_URI")
            .map(|path| format!("http://{ECS_AGENT}/{}", path.trim_start_matches('/')));
        let Some(url) = relative.as_deref().or(environment.get("AWS_CONTAINER_CREDENTIALS_FULL_URI")) else {
            return Ok(None);
        };
        let url = parse_url(url, "the URI of the container's credentials")?;
        if url.scheme() != "https" && !CONTAINER_HOSTS.contains(&url.host_str().unwrap_or_default()) {
            return Err(invalid("AWS_CONTAINER_CREDENTIALS_FULL_URI needs https:// for this host"));
        }

        let token = match environment.get("AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE") {
            Some(file) => Some(Password::InFile(file.into())),
            None => {
                environment.get("AWS_CONTAINER_AUTHORIZATION_TOKEN").map(|token| Password::Given(Secret::new(token)))
            }
        };
        let endpoint = url[..Position::BeforePath].parse()?;
        Ok(Some(Self::Container { endpoint, path: url[Position::BeforePath..].to_owned(), token }))
    }

    /// Returns the instance metadata service, unless it is disabled.
    ///
    /// If `allows_default_endpoint` is false, the service is used only if a variable names its endpoint. This keeps the
    /// instance's session token from being sent to an S3 server outside AWS by default.
    pub(crate) fn instance(environment: &Environment, allows_default_endpoint: bool) -> Result<Option<Self>> {
        if environment.get("AWS_EC2_METADATA_DISABLED").is_some_and(|value| !value.eq_ignore_ascii_case("false")) {
            return Ok(None);
        }
        match environment.endpoint("AWS_EC2_METADATA_SERVICE_ENDPOINT")? {
            Some(endpoint) => Ok(Some(Self::Instance(endpoint))),
            None if allows_default_endpoint => Ok(Some(Self::Instance("http://169.254.169.254".parse()?))),
            None => Ok(None),
        }
    }

    /// Requests keys from this issuer. `profile` is used only to look up the endpoint of STS.
    pub(super) async fn fetch(&self, services: &Services<'_>, profile: Option<&Profile<'_>>) -> Result<Keys> {
        match self {
            Self::WebIdentity { token_file, role, session } => {
                let sts = services.sts(profile)?;
                web_identity_keys(services, &sts, token_file, role, session).await
            }
            Self::Container { endpoint, path, token } => container_keys(services, endpoint, path, token.as_ref()).await,
            Self::Instance(endpoint) => instance_keys(services, endpoint).await,
        }
    }
}

async fn web_identity_keys(
    services: &Services<'_>,
    sts: &Endpoint,
    token_file: &str,
    role: &str,
    session: &str,
) -> Result<Keys> {
    let mut transport = services.network.issuer_transport(sts).await?;
    // `object_store` reads the token file itself, but its errors cannot be shown, since they can contain tokens. So
    // read the file here first, to report a useful error and to mask the token in error responses.
    let token = read(Password::InFile(PathBuf::from(token_file))).await;
    transport.secret = Some(token.map_err(|error| error.in_context("the web identity's token"))?);

    let url = sts.to_string();
    let settings = [
        (Setting::StsEndpoint, url.as_str()),
        (Setting::WebIdentityTokenFile, token_file),
        (Setting::RoleArn, role),
        (Setting::RoleSessionName, session),
    ];
    let result = request(transport, &settings).await;
    let credential = result.map_err(|error| error.in_context("cannot assume the web identity's role"))?;
    let keys = to_keys(&credential, &format!("a web identity, as the role {role}"))?;
    Ok(keys.expiring(None))
}

async fn container_keys(
    services: &Services<'_>,
    endpoint: &Endpoint,
    path: &str,
    token: Option<&Password>,
) -> Result<Keys> {
    let mut transport = services.network.local_transport(endpoint).await?;
    if let Some(source) = token {
        let token = read(source.clone()).await?;
        let header = HeaderValue::from_str(token.expose());
        transport.authorization = Some(header.map_err(|_| invalid("invalid container authorization token"))?);
        transport.secret = Some(token);
    }
    let result = request(transport, &[(Setting::ContainerCredentialsRelativeUri, path)]).await;
    let credential = result.map_err(|error| error.in_context("no container credentials"))?;
    to_keys(&credential, "the container's role")
}

async fn instance_keys(services: &Services<'_>, endpoint: &Endpoint) -> Result<Keys> {
    let transport = services.network.local_transport(endpoint).await?;
    let url = endpoint.to_string();
    let settings = [(Setting::MetadataEndpoint, url.as_str())];
    let result = match timeout(INSTANCE_TIMEOUT, request(transport, &settings)).await {
        Ok(result) => result,
        Err(_) => Err(Error::new(ErrorKind::Unavailable, format!("no response from {endpoint}")).lasting()),
    };
    let credential = result.map_err(no_instance_role)?;
    to_keys(&credential, "the instance's role")
}

fn to_keys(credential: &AwsCredential, origin: &str) -> Result<Keys> {
    let keys = Keys::new(&credential.key_id, &credential.secret_key, credential.token.as_deref(), origin)?;
    Ok(Keys { is_issued: true, ..keys })
}

/// Requests keys with `object_store`, which implements the protocol of each issuer. Whatever URL it builds, the request
/// goes to the server of `transport`.
async fn request(transport: Transport, settings: &[(Setting, &str)]) -> Result<Arc<AwsCredential>> {
    let mut builder = transport.builder();
    for &(name, value) in settings {
        builder = builder.with_config(name, value);
    }
    let client = builder.with_bucket_name("unused").build().map_err(from_store)?;
    client.credentials().get_credential().await.map_err(from_store)
}

fn no_instance_role(error: Error) -> Error {
    let message = format!("no credentials, and no instance role ({error}); {}", Issuer::ADVICE);
    let explained = Error::new(error.kind(), message);
    if error.is_short_lived() { explained } else { explained.lasting() }
}

async fn read(password: Password) -> Result<Secret> {
    read_files(move || password.read()).await
}
