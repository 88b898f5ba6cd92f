//! Gets keys from IAM Identity Center, with the token of `aws sso login`. reqsign implements the protocol and refreshes
//! the token. This module gives reqsign the settings, our HTTP client and a hash function.
//!
//! The role keys in `~/.aws/cli/cache` are not used, so the SSO session has to be valid.
use std::collections::HashMap;
use std::path::PathBuf;
use std::sync::{Arc, Mutex};
use std::{fmt, io};

use hyper::body::Bytes;
use hyper::{Request, Response, StatusCode};
use lock_core::internal::{lock, show_path};
use lock_core::{Error, ErrorKind, Result, read_files};
use lock_net::http::Endpoint;
use reqsign_aws_core::SSOCredentialProvider;
use reqsign_core::crypto::CryptoProvider;
use reqsign_core::time::Timestamp;
use reqsign_core::{Context, FileRead, HttpSend, ProvideCredential, StaticEnv};
use sha1::{Digest, Sha1};
use tokio::task::spawn_blocking;

use super::keys::{Keys, Services};
use super::sso_cache;
use crate::config::is_label;
use crate::error::invalid;
use crate::network::Network;
use crate::profile::Profile;

/// The path that reqsign is given for its config file. No such file exists: `Adapter` returns the settings when reqsign
/// reads this path.
const SETTINGS: &str = "settings";

/// reqsign's provider. It is reused because it keeps a refreshed token in memory, which is needed if the cache file
/// cannot be written.
#[derive(Default)]
pub(crate) struct Sso(SSOCredentialProvider);

impl Sso {
    /// Gets the keys for the SSO settings in `profile`. `selected` is the profile that the environment selects, and is
    /// used only to look up the endpoints.
    pub(super) async fn fetch(
        &self,
        profile: &Profile<'_>,
        selected: &Profile<'_>,
        services: &Services<'_>,
    ) -> Result<Keys> {
        let SsoSettings { config_file, region, cache_key } = settings(profile)?;
        let adapter = Arc::new(Adapter {
            settings: config_file,
            portal: services.endpoint("sso", Some(selected), "portal.sso", region)?,
            oidc: services.endpoint("sso_oidc", Some(selected), "oidc", region)?,
            network: services.network.clone(),
            cache: Mutex::default(),
            failure: Mutex::default(),
        });
        let envs = HashMap::from([("AWS_CONFIG_FILE".to_owned(), SETTINGS.to_owned())]);
        let context = Context::new()
            .with_env(StaticEnv { home_dir: services.environment.home.clone(), envs })
            .with_file_read(Arc::clone(&adapter))
            .with_http_send(Arc::clone(&adapter))
            .with_crypto(CacheHash(Sha1::digest(cache_key).into()));

        let issued = match self.0.provide_credential(&context).await {
            Ok(Some(issued)) => issued,
            Ok(None) => return Err(invalid("it has no SSO settings")),
            Err(error) => {
                let request_error = lock(&adapter.failure).take();
                return Err(request_error.unwrap_or_else(|| Error::new(ErrorKind::Denied, error.to_string())));
            }
        };
        let origin = format!("SSO, as the role {}", profile.get("sso_role_name").unwrap_or_default());
        let keys =
            Keys::new(&issued.access_key_id, &issued.secret_access_key, issued.session_token.as_deref(), origin)?;
        Ok(keys.expiring(issued.expires_in.map(Timestamp::as_system_time)))
    }
}

struct SsoSettings<'a> {
    /// The text of a config file with only the profile's SSO settings.
    config_file: String,
    region: &'a str,
    /// The session's name, or else the start URL.
    cache_key: &'a str,
}

fn settings<'a>(profile: &Profile<'a>) -> Result<SsoSettings<'a>> {
    let session = profile.get("sso_session");
    let section = session.and_then(|name| profile.files.section("sso-session", name));
    if session.is_some() && section.is_none() {
        return Err(invalid("its sso_session does not exist"));
    }
    let get = |key: &str| {
        let in_session = section.and_then(|section| section.get(key));
        in_session.or(profile.get(key)).ok_or_else(|| invalid(format!("{key} is not set")))
    };
    let region = get("sso_region")?;
    if !is_label(region) {
        return Err(invalid("invalid sso_region: expected a name such as eu-west-1"));
    }

    let mut text =
        format!("[default]\nsso_account_id={}\nsso_role_name={}\n", get("sso_account_id")?, get("sso_role_name")?);
    if session.is_some() {
        // reqsign cannot parse a name such as `Team #2`. It needs the name only for the hash in `CacheHash`.
        text += "sso_session=session\n[sso-session session]\n";
    }
    let start_url = get("sso_start_url")?;
    text += &format!("sso_start_url={start_url}\nsso_region={region}\n");
    Ok(SsoSettings { config_file: text, region, cache_key: session.unwrap_or(start_url) })
}

/// Reads files and sends requests for reqsign.
struct Adapter {
    settings: String,
    portal: Endpoint,
    oidc: Endpoint,
    network: Network,
    /// The file from which reqsign has read the token.
    cache: Mutex<Option<PathBuf>>,
    /// The error of the last failed request or read. It is stored here because reqsign does not return it.
    failure: Mutex<Option<Error>>,
}

impl Adapter {
    async fn send(&self, mut request: Request<Bytes>) -> Result<Response<Bytes>> {
        let is_refresh = request.uri().path() == "/token";
        let endpoint = if is_refresh { &self.oidc } else { &self.portal };
        let path = request.uri().path_and_query().map_or("/", |path| path.as_str());
        *request.uri_mut() = format!("{endpoint}{path}").parse().map_err(|_| invalid("invalid endpoint of SSO"))?;
        let transport = self.network.issuer_transport(endpoint).await?;
        let response = transport.pool.send(&request).await.map_err(|error| error.in_context(&endpoint.address))?;

        if response.status().is_success() {
            if is_refresh {
                self.store_token(response.body().clone()).await;
            }
            return Ok(response);
        }
        let (kind, summary) = match response.status() {
            status if status.is_server_error() => (ErrorKind::Unavailable, "SSO is unavailable"),
            StatusCode::TOO_MANY_REQUESTS => (ErrorKind::Unavailable, "SSO is throttling requests"),
            StatusCode::FORBIDDEN if !is_refresh => (ErrorKind::Denied, "SSO denied the account or the role"),
            _ => (ErrorKind::Denied, "SSO rejected the session; run `aws sso login`"),
        };
        Err(Error::new(kind, format!("{summary} (HTTP {})", response.status().as_u16())))
    }

    async fn store_token(&self, response: Bytes) {
        let Some(path) = lock(&self.cache).clone() else { return };
        // Ignore errors, so that the refresh also succeeds with a read-only home directory.
        let _ = spawn_blocking(move || sso_cache::update(&path, &response)).await;
    }
}

impl HttpSend for Adapter {
    async fn http_send(&self, request: Request<Bytes>) -> reqsign_core::Result<Response<Bytes>> {
        self.send(request).await.map_err(|error| {
            *lock(&self.failure) = Some(error);
            reqsign_core::Error::unexpected("the request failed")
        })
    }
}

impl FileRead for Adapter {
    async fn file_read(&self, path: &str) -> reqsign_core::Result<Vec<u8>> {
        if path == SETTINGS {
            return Ok(self.settings.clone().into());
        }
        let path = PathBuf::from(path);
        *lock(&self.cache) = Some(path.clone());
        let shown = show_path(&path);
        let cached = read_files(move || Ok(sso_cache::read(&path))).await;
        match cached.map_err(io::Error::other).and_then(|read| read) {
            Ok(json) => Ok(json.to_string().into()),
            Err(error) => {
                // reqsign reports every failure as a missing sign-in.
                if error.kind() == io::ErrorKind::FileTooLarge {
                    *lock(&self.failure) = Some(invalid(format!("cannot read the SSO token {shown}: {error}")));
                }
                Err(reqsign_core::Error::unexpected(error.to_string()))
            }
        }
    }
}

impl fmt::Debug for Adapter {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Adapter").finish_non_exhaustive()
    }
}

/// Provides the SHA-1 hash from which reqsign derives the file name of a cached token. SSO needs no other hash.
#[derive(Debug)]
struct CacheHash([u8; 20]);

impl CryptoProvider for CacheHash {
    fn sha1(&self, _: &[u8]) -> reqsign_core::Result<[u8; 20]> {
        Ok(self.0)
    }

    fn sha256(&self, _: &[u8]) -> reqsign_core::Result<[u8; 32]> {
        Err(reqsign_core::Error::unexpected("SHA-256 is not available"))
    }

    fn hmac_sha1(&self, _: &[u8], _: &[u8]) -> reqsign_core::Result<[u8; 20]> {
        Err(reqsign_core::Error::unexpected("HMAC is not available"))
    }

    fn hmac_sha256(&self, _: &[u8], _: &[u8]) -> reqsign_core::Result<[u8; 32]> {
        Err(reqsign_core::Error::unexpected("HMAC is not available"))
    }
}
