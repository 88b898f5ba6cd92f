//! The error for each response. Neither a whole body nor an error of `object_store` is shown: both can contain tokens.
use std::iter;

use hyper::body::Bytes;
use hyper::{Method, Request, Response};
use lock_core::internal::truncate;
use lock_core::{Error, ErrorKind, Result};
use lock_net::http::{Unauthenticated, retry_after};

const REJECTED_CREDENTIALS: [&str; 6] = [
    "ExpiredToken",
    "InvalidAccessKeyId",
    "InvalidToken",
    "InvalidTokenId",
    "SignatureDoesNotMatch",
    "TokenRefreshRequired",
];

/// These come with status 400, but a retry can succeed.
const TRANSIENT: [&str; 3] = ["IDPCommunicationError", "IncompleteBody", "RequestTimeout"];

/// The cause of an error that says how to change the request.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Correction {
    #[error("the bucket is in {0}")]
    Region(String),
    /// Object Lock requires it.
    #[error("writes need a checksum")]
    Checksum,
}

/// Accepts a success, a missing key or a conflict. `object_store` alone would take any 404 for a missing key.
pub(crate) fn check(request: &Request<Bytes>, response: &Response<Bytes>) -> Result<()> {
    if response.status().is_success() {
        return Ok(());
    }
    let method = request.method();
    let status = response.status().as_u16();
    let body = String::from_utf8_lossy(response.body());
    let element = |name| element(&body, name);
    let code = element("Code").unwrap_or_default();
    let region = response.headers().get("x-amz-bucket-region").and_then(|it| it.to_str().ok()).or(element("Region"));
    let is_unauthenticated = status == 401 || REJECTED_CREDENTIALS.contains(&code);
    let is_redirect = matches!(
        (status, code),
        (301 | 307, _) | (_, "AuthorizationHeaderMalformed" | "IllegalLocationConstraintException")
    );
    let region = region.filter(|_| is_redirect);
    let (kind, summary) = match (status, code) {
        // The server has taken a listing for the read of an object.
        (404, "NoSuchKey") if request.uri().query().is_some() => {
            (ErrorKind::InvalidConfig, "remove the bucket's name from the endpoint")
        }
        (404, "NoSuchKey") => return Ok(()),
        (304 | 409 | 412, _) if method == Method::PUT => return Ok(()),
        (_, "NoSuchBucket" | "InvalidBucketName") => (ErrorKind::InvalidConfig, "the bucket does not exist"),
        _ if is_unauthenticated => (ErrorKind::Denied, "the server rejected the credentials"),
        _ if region.is_some() && status != 307 => {
            (ErrorKind::InvalidConfig, &*format!("wrong region; set region={}", region.unwrap_or_default()))
        }
        _ if status == 429 || code.contains("SlowDown") || code.contains("Throttl") => {
            (ErrorKind::Unavailable, "the server is throttling requests")
        }
        (_, "TemporaryRedirect") => (ErrorKind::Unavailable, "a new bucket is redirected; check the region"),
        (501, _) => (ErrorKind::Unsupported, "the server does not support conditional writes, or another header"),
        _ if status >= 500 || status == 408 || TRANSIENT.contains(&code) => {
            (ErrorKind::Unavailable, "the server is unavailable")
        }
        (300..=400 | 404 | 405, "") => (ErrorKind::InvalidConfig, "wrong endpoint; check its scheme, host and port"),
        (_, "AccessDenied") if method == Method::PUT => (ErrorKind::Denied, "no permission to write"),
        (_, "AccessDenied") if method == Method::GET => (ErrorKind::Denied, "no permission to read or to list"),
        _ => (ErrorKind::Denied, "the server denied the request"),
    };
    let details = [Some(code), element("Message")].into_iter().flatten().filter(|text| !text.is_empty());
    let details = String::from_iter(details.map(|text| format!(", {}", truncate(text, 500))));
    let error = Error::new(kind, format!("{summary} (HTTP {status}{details})"));
    let error = retry_after(response.headers()).into_iter().fold(error, Error::with_retry_after);
    let text = body.to_ascii_lowercase();
    let lacks_checksum =
        method == Method::PUT && status == 400 && (text.contains("content-md5") || text.contains("checksum"));
    Err(match region {
        _ if is_unauthenticated => error.with_source(Unauthenticated::default()),
        Some(region) => error.with_source(Correction::Region(region.to_owned())),
        None if lacks_checksum => error.with_source(Correction::Checksum),
        None => error,
    })
}

/// Returns the text of the first XML element with this name.
pub(crate) fn element<'a>(body: &'a str, name: &str) -> Option<&'a str> {
    body.split_once(&format!("<{name}>"))?.1.split('<').next()
}

/// Returns whether the server has accepted the credentials, and denied the request.
pub(crate) fn lacks_permission(error: &Error) -> bool {
    error.kind() == ErrorKind::Denied && error.to_string().contains("AccessDenied")
}

/// Recovers the transport's error from that of `object_store`.
pub(crate) fn from_store(error: object_store::Error) -> Error {
    let mut causes = iter::successors(Some(&error as &dyn std::error::Error), |error| error.source());
    causes.find_map(|cause| cause.downcast_ref().cloned()).unwrap_or_else(|| malformed("valid content"))
}

pub(crate) fn malformed(missing: &str) -> Error {
    Error::new(ErrorKind::Unavailable, format!("the response has no {missing}; check the endpoint"))
}

pub(crate) fn invalid(message: impl Into<String>) -> Error {
    Error::new(ErrorKind::InvalidConfig, message)
}
