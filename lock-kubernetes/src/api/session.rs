//! The connections that use one set of credentials.
use std::time::Duration;

use hyper::body::Bytes;
use hyper::header::{ACCEPT, AUTHORIZATION, CONTENT_TYPE, HeaderValue};
use lock_core::internal::{MASK, with_causes};
use lock_core::{Error, ErrorKind, ResolvedOptions, Result, Secret, Tls, read_files};
use lock_net::http::{Endpoint, Load, Pool};
use lock_net::{SharedTimeouts, TlsClient};
use serde_json::Value;

use super::message::{Request, Response};
use crate::access::{Access, Source};

pub(super) struct SessionSource {
    pub(super) source: Source,
    /// That of the first session, or of an enclosing lockctl.
    pub(super) server: Option<Endpoint>,
}

impl Load for SessionSource {
    type Session = Session;

    async fn load(&mut self, timeouts: &SharedTimeouts) -> Result<(Session, Duration)> {
        let access = self.source.load().await?;
        if self.server.as_ref().is_some_and(|server| *server != access.server) {
            let message = "the configuration now names another API server than at the start of this client, or of \
                           the enclosing lockctl; restore it, or restart to use the new server";
            return Err(Error::new(ErrorKind::InvalidConfig, message));
        }
        let resolved = self.source.resolved_options(&access.server);
        let refresh_after = access.refresh_after;
        let timeouts = timeouts.clone();
        let session = read_files(move || Session::new(access, resolved, timeouts)).await?;
        self.server = Some(session.pool.endpoint().clone());
        Ok((session, refresh_after))
    }

    fn close_idle(session: &Session) {
        session.pool.close_idle();
    }
}

pub(super) struct Session {
    pub(super) pool: Pool,
    pub(super) settings: Tls,
    pub(super) resolved: ResolvedOptions,
    token: Option<Secret>,
}

impl Session {
    /// May block to read the system's trust store.
    fn new(access: Access, resolved: ResolvedOptions, timeouts: SharedTimeouts) -> Result<Self> {
        let Access { server, tls: settings, certificates, token, .. } = access;
        let tls = server.has_tls.then(|| TlsClient::from_certificates(&settings, &server.address.host, certificates));
        // Like kubectl, it sends no credentials in plain text.
        let token = token.filter(|_| server.has_tls).map(|token| Secret::new(token.expose().trim()));
        let is_valid = |token: &str| !token.is_empty() && token.bytes().all(|byte| byte.is_ascii_graphic());
        if token.as_ref().is_some_and(|token| !is_valid(token.expose())) {
            return Err(Error::new(ErrorKind::InvalidConfig, "invalid bearer token: expected one word of ASCII"));
        }
        Ok(Self { pool: Pool::new(server, tls.transpose()?, timeouts), settings, resolved, token })
    }

    pub(super) fn encode(&self, request: &Request) -> Result<hyper::Request<Bytes>> {
        let mut message = hyper::Request::builder()
            .method(&request.method)
            .uri(format!("{}{}", self.pool.endpoint().path, request.path))
            .header(ACCEPT, "application/json")
            .header(CONTENT_TYPE, "application/json");
        if let Some(token) = &self.token {
            let mut value = HeaderValue::try_from(format!("Bearer {}", token.expose())).expect("the token is ASCII");
            value.set_sensitive(true);
            message = message.header(AUTHORIZATION, value);
        }
        message
            .body(request.body.clone().into())
            .map_err(|error| Error::new(ErrorKind::Unavailable, with_causes(&error)))
    }

    pub(super) fn decode(&self, response: hyper::Response<Bytes>) -> Response {
        let (head, body) = response.into_parts();
        let mut body: Value = serde_json::from_slice(&body).unwrap_or_default();
        if let (Some(Value::String(message)), Some(token)) = (body.get_mut("message"), &self.token) {
            *message = message.replace(token.expose(), MASK);
        }
        Response { status: head.status, headers: head.headers, body }
    }
}
