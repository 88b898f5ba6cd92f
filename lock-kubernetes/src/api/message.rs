//! Requests and responses, and the error for each HTTP status.
use hyper::header::DATE;
use hyper::{HeaderMap, Method, StatusCode};
use lock_core::internal::truncate;
use lock_core::{Error, ErrorKind, Result};
use lock_net::http::retry_after;
use lock_record::ServerTime;
use serde_json::Value;

pub(crate) struct Request {
    pub(super) method: Method,
    pub(super) path: String,
    pub(super) body: String,
}

impl Request {
    pub(crate) fn get(path: impl Into<String>) -> Self {
        Self { method: Method::GET, path: path.into(), body: String::new() }
    }

    pub(crate) fn new(method: Method, path: impl Into<String>, body: &impl serde::Serialize) -> Self {
        Self { method, path: path.into(), body: serde_json::to_string(body).expect("the keys are strings") }
    }
}

pub(crate) struct Response {
    pub(crate) status: StatusCode,
    pub(super) headers: HeaderMap,
    /// Null if it is not JSON.
    pub(super) body: Value,
}

impl Response {
    pub(crate) fn time(&self) -> Result<ServerTime> {
        let time = self.headers.get(DATE).and_then(|date| httpdate::parse_http_date(date.to_str().ok()?).ok());
        time.map(ServerTime::from).ok_or_else(|| Error::new(ErrorKind::Unavailable, "the response has no Date header"))
    }

    /// Returns whether the API server reports a missing object of `resource`. A proxy's 404 does not count.
    pub(crate) fn lacks(&self, resource: &str) -> bool {
        self.status == StatusCode::NOT_FOUND && self.body["details"]["kind"] == resource
    }

    pub(crate) fn is_conflict(&self) -> bool {
        self.status == StatusCode::CONFLICT || self.lacks("leases")
    }

    pub(crate) fn is_terminating(&self) -> bool {
        self.body["details"]["causes"][0]["reason"] == "NamespaceTerminating"
    }

    /// Returns the body of a successful response, which must be an object of this kind.
    pub(crate) fn into_object(self, kind: &str) -> Result<Value> {
        if self.status.is_success() && self.body["kind"] == kind { Ok(self.body) } else { Err(self.error()) }
    }

    pub(crate) fn error(&self) -> Error {
        let (kind, summary) = match self.status.as_u16() {
            _ if self.lacks("namespaces") => (ErrorKind::InvalidConfig, "the namespace does not exist"),
            _ if self.is_terminating() => (ErrorKind::Denied, "the namespace is being deleted"),
            200..=299 => (ErrorKind::Unavailable, "the response is not from a Kubernetes API server"),
            300..=399 | 404 => (ErrorKind::InvalidConfig, "the server has no Kubernetes API at this address"),
            400 if self.body.is_null() => (ErrorKind::InvalidConfig, "the server may require https://"),
            401 => (ErrorKind::Denied, "the API server rejected the credentials"),
            410 => (ErrorKind::Unavailable, "the listing has expired"),
            429 => (ErrorKind::Unavailable, "the API server is throttling requests"),
            408 | 409 | 500.. => (ErrorKind::Unavailable, "the API server is unavailable"),
            _ => (ErrorKind::Denied, "the API server denied the request"),
        };
        let detail = self.body["message"].as_str().map(|text| format!(": {}", truncate(text, 500))).unwrap_or_default();
        let mut error = Error::new(kind, format!("{summary} (HTTP {}){detail}", self.status.as_u16()));
        if let Some(delay) = retry_after(&self.headers) {
            error = error.with_retry_after(delay);
        }
        if self.status == StatusCode::TOO_MANY_REQUESTS { error.without_effect() } else { error }
    }
}
