//! Completes the URL from the AWS environment variables. Nothing here reads a file or opens a connection.
use std::collections::HashMap;

use lock_core::{Credentials, Password, ResolvedOptions, Result, Secret, Tls};
use lock_net::http::Endpoint;
use url::{Position, Url};

use crate::config::{S3Config, is_label};
use crate::credentials::{Issuer, KeySource};
use crate::error::invalid;

/// Where a container's token may go without TLS: to the agents of ECS and EKS, and to this host.
const CONTAINER_HOSTS: [&str; 6] =
    ["169.254.170.2", "169.254.170.23", "[fd00:ec2::23]", "localhost", "127.0.0.1", "[::1]"];

/// Where requests go, and how they are authenticated.
pub(crate) struct Target {
    /// The URL to which a key is appended.
    pub(crate) bucket: Endpoint,
    /// Whether the server is Amazon S3 itself.
    pub(crate) is_amazon: bool,
    pub(crate) region: String,
    pub(crate) tls: Tls,
    pub(crate) keys: KeySource,
    pub(crate) resolved: ResolvedOptions,
}

pub(crate) struct Environment(HashMap<String, String>);

impl Environment {
    pub(crate) fn current() -> Self {
        let text = std::env::vars_os().map(|(name, value)| (name.display().to_string(), value.display().to_string()));
        Self(text.filter(|(name, _)| name.starts_with("AWS_")).collect())
    }

    pub(crate) fn resolve(&self, config: &S3Config) -> Result<Target> {
        let region = config.region.as_deref().or(self.get("AWS_REGION")).or(self.get("AWS_DEFAULT_REGION"));
        let region = region.unwrap_or("us-east-1");
        if !is_label(region) {
            return Err(invalid("invalid region or AWS_REGION: expected a name such as eu-west-1"));
        }
        let server = config.endpoint.clone().map_or_else(|| self.service("s3", region), Ok)?;
        if !server.has_tls && (config.tls.ca().is_some() || config.tls.identity().is_some()) {
            return Err(invalid("TLS options require an endpoint with https://"));
        }
        let is_aws = server.address.host.trim_end_matches(".cn").ends_with(".amazonaws.com");
        // A wildcard certificate covers only one label.
        let fits_host = config.bucket.bytes().all(|byte| matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'-'));
        let bucket = if config.path_style.unwrap_or(!is_aws || !fits_host) {
            format!("{server}/{}", config.bucket)
        } else {
            server.to_string().replacen("//", &format!("//{}.", config.bucket), 1)
        };
        let keys = match &config.keys {
            Some((id, secret)) => KeySource::Configured(id.clone(), secret.clone()),
            None => self.keys(region, is_aws)?,
        };
        let bucket = parse(&bucket, "the endpoint")?.as_str().parse()?;
        let tls = self.with_ca_bundle(config.tls.clone());
        let mut resolved = ResolvedOptions::default();
        resolved.for_any_client = vec![("endpoint", server.to_string()), ("region", region.to_owned())];
        if server.has_tls && config.tls.ca().is_none() {
            resolved.for_lockctl.extend(self.get("AWS_CA_BUNDLE").map(|file| ("ca", file.to_owned())));
        }
        Ok(Target {
            bucket,
            is_amazon: is_amazon_s3(&server.address.host),
            region: region.to_owned(),
            tls,
            keys,
            resolved,
        })
    }

    /// CI systems clear a variable by making it empty.
    fn get(&self, name: &str) -> Option<&str> {
        self.0.get(name).map(|value| value.trim()).filter(|value| !value.is_empty())
    }

    fn require(&self, name: &str) -> Result<&str> {
        self.get(name).ok_or_else(|| invalid(format!("incomplete credentials: {name} is not set")))
    }

    fn endpoint(&self, name: &str) -> Option<Result<Endpoint>> {
        self.get(name).map(|url| url.parse::<Endpoint>().map_err(|error| error.in_context(name)))
    }

    fn service(&self, name: &str, region: &str) -> Result<Endpoint> {
        let specific = self.endpoint(&format!("AWS_ENDPOINT_URL_{}", name.to_uppercase()));
        let domain = if region.starts_with("cn-") { "amazonaws.com.cn" } else { "amazonaws.com" };
        specific
            .or(self.endpoint("AWS_ENDPOINT_URL"))
            .unwrap_or_else(|| format!("https://{name}.{region}.{domain}").parse())
    }

    fn with_ca_bundle(&self, tls: Tls) -> Tls {
        self.get("AWS_CA_BUNDLE").filter(|_| tls.ca().is_none()).into_iter().fold(tls, Tls::with_ca)
    }

    fn keys(&self, region: &str, is_aws: bool) -> Result<KeySource> {
        if self.get("AWS_ACCESS_KEY_ID").or(self.get("AWS_SECRET_ACCESS_KEY")).is_some() {
            let mut keys = Credentials::new(self.require("AWS_SECRET_ACCESS_KEY")?);
            keys.session_token = self.get("AWS_SESSION_TOKEN").map(Secret::new);
            return Ok(KeySource::Static(keys.with_user(self.require("AWS_ACCESS_KEY_ID")?)));
        }
        let (endpoint, issuer) = self.issuer(region, is_aws)?;
        Ok(KeySource::Issued { endpoint, tls: self.with_ca_bundle(Tls::new()), issuer })
    }

    fn issuer(&self, region: &str, is_aws: bool) -> Result<(Endpoint, Issuer)> {
        if let Some(token_file) = self.get("AWS_WEB_IDENTITY_TOKEN_FILE").map(str::to_owned) {
            let role = self.require("AWS_ROLE_ARN")?.to_owned();
            let session = self.get("AWS_ROLE_SESSION_NAME").unwrap_or("fencelock").to_owned();
            return Ok((self.service("sts", region)?, Issuer::WebIdentity { token_file, role, session }));
        }
        // To continue would select another identity than the one that the user has named.
        if self.get("AWS_PROFILE").is_some() {
            return Err(invalid(format!("AWS_PROFILE is not supported; {}", KeySource::ADVICE)));
        }
        let relative = self
            .get("AWS_CONTAINER_CREDENTIALS_RELATIVE_URI")
            .map(|path| format!("http://{}/{}", CONTAINER_HOSTS[0], path.trim_start_matches('/')));
        if let Some(url) = relative.as_deref().or(self.get("AWS_CONTAINER_CREDENTIALS_FULL_URI")) {
            let url = parse(url, "the URI of the container's credentials")?;
            if url.scheme() != "https" && !CONTAINER_HOSTS.contains(&url.host_str().unwrap_or_default()) {
                return Err(invalid("AWS_CONTAINER_CREDENTIALS_FULL_URI needs https:// for this host"));
            }
            let file = self.get("AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE").map(|file| Password::InFile(file.into()));
            let token = file.or(self.get("AWS_CONTAINER_AUTHORIZATION_TOKEN").map(Secret::new).map(Password::Given));
            let path = url[Position::BeforePath..].to_owned();
            return Ok((url[..Position::BeforePath].parse()?, Issuer::Container { path, token }));
        }
        let is_disabled = self.get("AWS_EC2_METADATA_DISABLED").is_some_and(|it| !it.eq_ignore_ascii_case("false"));
        // Another server must not receive the instance's session token by default.
        let default = is_aws.then(|| "http://169.254.169.254".parse());
        match self.endpoint("AWS_EC2_METADATA_SERVICE_ENDPOINT").or(default) {
            Some(endpoint) if !is_disabled => Ok((endpoint?, Issuer::Instance)),
            _ => Err(invalid(format!("no credentials; {}", KeySource::ADVICE))),
        }
    }
}

/// Returns whether `host` is a public endpoint of S3. Other names in its domain lead to the servers of AWS customers.
fn is_amazon_s3(host: &str) -> bool {
    let Some(name) = host.strip_suffix(".cn").unwrap_or(host).strip_suffix(".amazonaws.com") else { return false };
    let is_region = |label: &str| label.contains('-') && label.ends_with(|last: char| last.is_ascii_digit());
    match name.split('.').collect::<Vec<_>>()[..] {
        ["s3"] => true,
        ["s3" | "s3-fips", region] | ["s3" | "s3-fips", "dualstack", region] => is_region(region),
        _ => false,
    }
}

/// `object_store` panics on a URL that this parser rejects.
fn parse(url: &str, what: &str) -> Result<Url> {
    Url::parse(url).map_err(|error| invalid(format!("cannot use {what}: {error}")))
}

#[cfg(test)]
mod tests;
