//! Requests and responses, and the error for each HTTP status.
use http_body_util::combinators::UnsyncBoxBody;
use hyper::body::Bytes;
use hyper::header::{ACCEPT, CONTENT_TYPE, DATE};
use hyper::{HeaderMap, Method, StatusCode};
use lock_core::internal::{truncate, with_causes};
use lock_core::{Error, ErrorKind, Result};
use lock_net::http::{Operation, Verdict, retry_after};
use lock_record::ServerTime;
use serde_json::Value;

/// How much of the server's own message an error includes.
const MAX_DETAIL_LENGTH: usize = 500;

/// A parsed object needs 600 bytes or more, however short its text is. A page of Leases has a few thousand objects.
const MAX_OBJECTS: usize = 100_000;

/// The body of a watch.
pub(crate) type StreamedBody = UnsyncBoxBody<Bytes, Error>;

pub(crate) struct Request {
    method: Method,
    path: String,
    body: String,
}

impl Request {
    pub(crate) fn get(path: impl Into<String>) -> Self {
        Self { method: Method::GET, path: path.into(), body: String::new() }
    }

    pub(crate) fn new(method: Method, path: impl Into<String>, body: &impl serde::Serialize) -> Self {
        Self { method, path: path.into(), body: serde_json::to_string(body).expect("the keys are strings") }
    }

    pub(super) fn is_read(&self) -> bool {
        self.method == Method::GET
    }

    pub(super) fn operation(&self) -> Operation {
        // A dry run and a review of permissions change nothing.
        let changes_lease = !self.is_read() && self.path.contains("/leases") && !self.path.contains("dryRun");
        if changes_lease { Operation::WriteLock } else { Operation::Other }
    }

    /// Builds the HTTP request. `base` is the path of the server's URL, and is prepended to the request's path.
    pub(super) fn encode(&self, base: &str) -> Result<hyper::Request<Bytes>> {
        hyper::Request::builder()
            .method(&self.method)
            .uri(format!("{base}{}", self.path))
            .header(ACCEPT, "application/json")
            .header(CONTENT_TYPE, "application/json")
            .body(self.body.clone().into())
            .map_err(|error| Error::new(ErrorKind::Unavailable, with_causes(&error)))
    }
}

pub(crate) struct Response {
    pub(crate) status: StatusCode,
    headers: HeaderMap,
    /// The size of the body in bytes.
    pub(crate) size: usize,
    /// The parsed body, or null if the body is not JSON.
    pub(super) body: Value,
    /// Whether an earlier copy of the request may have taken effect.
    pub(super) may_follow_effect: bool,
}

impl From<hyper::Response<Bytes>> for Response {
    fn from(response: hyper::Response<Bytes>) -> Self {
        let (head, body) = response.into_parts();
        let size = body.len();
        let body = parse(&body).unwrap_or_default();
        Self { status: head.status, headers: head.headers, size, body, may_follow_effect: false }
    }
}

/// Parses JSON, unless it has more objects than any response of an API server.
fn parse(body: &[u8]) -> Option<Value> {
    if count_objects(body) > MAX_OBJECTS { None } else { serde_json::from_slice(body).ok() }
}

/// Counts the objects in a JSON text. An empty one does not count, since it needs no memory.
fn count_objects(json: &[u8]) -> usize {
    let mut count = 0;
    let mut is_in_string = false;
    let mut bytes = json.iter().peekable();
    while let Some(byte) = bytes.next() {
        match byte {
            b'\\' => _ = bytes.next(),
            b'"' => is_in_string = !is_in_string,
            b'{' if !is_in_string && bytes.peek() != Some(&&b'}') => count += 1,
            _ => {}
        }
    }
    count
}

impl Response {
    pub(crate) fn time(&self) -> Result<ServerTime> {
        let time = self.headers.get(DATE).and_then(|date| httpdate::parse_http_date(date.to_str().ok()?).ok());
        time.map(ServerTime::from).ok_or_else(|| Error::new(ErrorKind::Unavailable, "the response has no Date header"))
    }

    /// Returns whether the API server reports that the object does not exist. `resource` is the object's type, such as
    /// `leases`. A 404 from a proxy does not count.
    pub(crate) fn lacks(&self, resource: &str) -> bool {
        self.status == StatusCode::NOT_FOUND && self.body["details"]["kind"] == resource
    }

    pub(crate) fn is_conflict(&self) -> bool {
        self.status == StatusCode::CONFLICT || self.lacks("leases")
    }

    /// Returns whether RBAC has denied the request, which may be because of the Role's `resourceNames`.
    pub(crate) fn lacks_permission(&self) -> bool {
        let is_from_rbac = self.body["message"].as_str().is_some_and(|text| text.contains(" cannot "));
        self.status == StatusCode::FORBIDDEN && is_from_rbac
    }

    pub(super) fn verdict(&self) -> Verdict {
        match self.status {
            StatusCode::FORBIDDEN => Verdict::Denied,
            status if status.is_success() || self.is_conflict() => Verdict::Accepted,
            _ => Verdict::Unknown,
        }
    }

    pub(crate) fn is_terminating(&self) -> bool {
        self.body["details"]["causes"][0]["reason"] == "NamespaceTerminating"
    }

    /// Returns the body of a successful response, which must be an object of this kind.
    pub(crate) fn into_object(self, kind: &str) -> Result<Value> {
        if self.status.is_success() && self.body["kind"] == kind { Ok(self.body) } else { Err(self.error()) }
    }

    pub(crate) fn error(&self) -> Error {
        let (kind, summary) = self.classify();
        let mut message = format!("{summary} (HTTP {})", self.status.as_u16());
        if let Some(detail) = self.body["message"].as_str() {
            message += &format!(": {}", truncate(detail, MAX_DETAIL_LENGTH));
        }
        let mut error = Error::new(kind, message);
        if let Some(delay) = retry_after(&self.headers) {
            error = error.with_retry_after(delay);
        }

        if self.may_follow_effect {
            error.with_possible_effect()
        } else if self.status == StatusCode::TOO_MANY_REQUESTS {
            error.without_effect()
        } else {
            error
        }
    }

    /// Returns the kind of the error, and the start of its message.
    fn classify(&self) -> (ErrorKind, &'static str) {
        if self.lacks("namespaces") {
            return (ErrorKind::InvalidConfig, "the namespace does not exist");
        }
        if self.is_terminating() {
            return (ErrorKind::Denied, "the namespace is being deleted");
        }
        match self.status.as_u16() {
            200..=299 => (ErrorKind::Unavailable, "the response is not from a Kubernetes API server"),
            300..=399 | 404 => (ErrorKind::InvalidConfig, "the server has no Kubernetes API at this address"),
            400 if self.body.is_null() => (ErrorKind::InvalidConfig, "the server may require https://"),
            401 => (ErrorKind::Denied, "the API server rejected the credentials"),
            410 => (ErrorKind::Unavailable, "the listing has expired"),
            429 => (ErrorKind::Unavailable, "the API server is throttling requests"),
            408 | 409 | 500.. => (ErrorKind::Unavailable, "the API server is unavailable"),
            _ => (ErrorKind::Denied, "the API server denied the request"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn braces_in_a_string_are_no_objects() {
        assert_eq!(count_objects(br#"{"name": "{{\"{a\\", "empty": {}, "items": [{"a": 1}]}"#), 2);
    }
}
