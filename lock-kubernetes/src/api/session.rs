//! The connections that use one set of credentials.
use std::net::IpAddr;
use std::time::Duration;

use hyper::HeaderMap;
use hyper::body::Bytes;
use hyper::header::{AUTHORIZATION, HeaderName, HeaderValue};
use lock_core::internal::MASK;
use lock_core::{Error, ErrorKind, ResolvedOptions, Result, Secret, Tls, read_files};
use lock_net::http::{Endpoint, Load, Pool, Programs, Route, Router};
use lock_net::{SharedTimeouts, TlsClient};
use serde_json::Value;

use super::message::{Request, Response};
use crate::access::{Access, Authorization, Settings, Source};

pub(super) struct SessionSource {
    pub(super) source: Source,
    /// The API server that every session must use. It is that of an enclosing lockctl if there is one, and otherwise
    /// that of the first session.
    pub(super) server: Option<Endpoint>,
    pub(super) router: Router,
}

impl SessionSource {
    fn route(&self, access: &Access) -> Result<Route> {
        let host = &access.server.address.host;
        let is_loopback = host == "localhost" || host.parse::<IpAddr>().is_ok_and(|address| address.is_loopback());
        let router = self.router.trusting(access.certificates.ca.clone());
        match &access.proxy_url {
            Some(url) => router.route_through(url, "proxy-url in the kubeconfig"),
            // Like kubectl, ignore `HTTPS_PROXY` for a loopback address.
            None if is_loopback => Ok(router.direct()),
            None => router.route(&access.server),
        }
    }
}

impl Load for SessionSource {
    type Session = Session;

    async fn load(
        &mut self,
        earlier: Option<&Session>,
        timeouts: &SharedTimeouts,
        programs: &Programs,
    ) -> Result<(Session, Duration)> {
        let (settings, access) = self.source.load(earlier.map(|session| &session.settings), programs).await?;
        let has_server_changed = self.server.as_ref().is_some_and(|server| *server != access.server);
        if has_server_changed {
            let message = "the configuration now names another API server than it did when this client (or the \
                           enclosing lockctl) started; restore the configuration, or restart to use the new server";
            return Err(Error::new(ErrorKind::InvalidConfig, message));
        }
        let resolved = self.source.resolved_options(&access.server);
        let refresh_after = access.refresh_after;
        let route = self.route(&access)?;
        let timeouts = timeouts.clone();
        let session = read_files(move || Session::new(settings, access, route, resolved, timeouts)).await?;
        self.server = Some(session.pool.endpoint().clone());
        Ok((session, refresh_after))
    }

    fn close_idle(session: &Session) {
        session.pool.close_idle();
    }
}

pub(super) struct Session {
    pub(super) pool: Pool,
    pub(super) tls: Tls,
    settings: Settings,
    pub(super) resolved: ResolvedOptions,
    /// The headers that identify the user.
    headers: HeaderMap,
    /// The credentials in `headers`. An error response may repeat them, so `decode` masks them.
    secret: Option<Secret>,
}

impl Session {
    /// Creates a session. This may block the thread while it reads the system's trust store.
    fn new(
        settings: Settings,
        access: Access,
        route: Route,
        resolved: ResolvedOptions,
        timeouts: SharedTimeouts,
    ) -> Result<Self> {
        let Access { server, tls, certificates, authorization, impersonation, .. } = access;
        let mut headers = impersonation_headers(impersonation)?;
        let secret = match &authorization {
            Some(authorization) => Some(add_authorization(&mut headers, authorization)?),
            None => None,
        };
        let client = if server.has_tls {
            Some(TlsClient::from_certificates(&tls, &server.address.host, certificates)?)
        } else {
            None
        };
        let pool = Pool::new(server, client, timeouts).with_route(route);
        Ok(Self { pool, tls, settings, resolved, headers, secret })
    }

    pub(super) fn encode(&self, request: &Request) -> Result<hyper::Request<Bytes>> {
        let mut message = request.encode(&self.pool.endpoint().path)?;
        message.headers_mut().extend(self.headers.clone());
        Ok(message)
    }

    pub(super) fn decode(&self, response: hyper::Response<Bytes>) -> Response {
        let mut response = Response::from(response);
        if let Some(secret) = &self.secret
            && let Some(Value::String(message)) = response.body.get_mut("message")
        {
            *message = message.replace(secret.expose(), MASK);
        }
        response
    }
}

fn impersonation_headers(impersonation: Vec<(String, String)>) -> Result<HeaderMap> {
    let invalid_field = || invalid("an \"as\" field of the kubeconfig has a control character");
    let mut headers = HeaderMap::new();
    for (name, value) in impersonation {
        let name = HeaderName::try_from(name).map_err(|_| invalid_field())?;
        let value = HeaderValue::from_bytes(value.as_bytes()).map_err(|_| invalid_field())?;
        headers.append(name, value);
    }
    Ok(headers)
}

/// Adds the `Authorization` header, and returns the secret in it.
fn add_authorization(headers: &mut HeaderMap, authorization: &Authorization) -> Result<Secret> {
    let (scheme, credentials) = match authorization {
        Authorization::Bearer(token) => ("Bearer", token.expose().trim()),
        Authorization::Basic(pair) => ("Basic", pair.expose()),
    };
    if credentials.is_empty() || !credentials.bytes().all(|byte| byte.is_ascii_graphic()) {
        return Err(invalid("invalid bearer token: expected one word of ASCII"));
    }
    let mut value = HeaderValue::try_from(format!("{scheme} {credentials}")).expect("it is ASCII");
    value.set_sensitive(true);
    headers.insert(AUTHORIZATION, value);
    Ok(Secret::new(credentials))
}

fn invalid(message: &str) -> Error {
    Error::new(ErrorKind::InvalidConfig, message)
}
