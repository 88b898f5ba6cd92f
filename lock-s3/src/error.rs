//! Converts failed responses to errors. A message never includes a whole response body or the text of an `object_store`
//! error, because both can contain tokens.
use std::iter;

use hyper::body::Bytes;
use hyper::{HeaderMap, Method, Request, Response};
use lock_core::internal::{shell_word, truncate};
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

/// The error codes after which a retry can succeed, although they come with status 400.
const TRANSIENT: [&str; 3] = ["IDPCommunicationError", "IncompleteBody", "RequestTimeout"];

/// The error codes whose responses can name the bucket's region, as a redirect does.
const WRONG_REGION: [&str; 2] = ["AuthorizationHeaderMalformed", "IllegalLocationConstraintException"];

/// How much of the server's own code and message an error includes.
const MAX_DETAIL_LENGTH: usize = 500;

/// Marks an error in which the server has accepted the credentials, and denied the request.
pub(crate) struct AccessDenied;

/// A change with which a failed request could succeed. It is attached to the request's error as its source.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Correction {
    #[error("the bucket is in {0}")]
    Region(String),
    /// The write has to include a checksum, which a bucket with Object Lock requires.
    #[error("writes need a checksum")]
    Checksum,
}

/// Returns `Ok` for a success, a missing key or a conflict, and an error for any other response. Without this check,
/// `object_store` would treat every 404 as a missing key.
pub(crate) fn check(request: &Request<Bytes>, response: &Response<Bytes>) -> Result<()> {
    if response.status().is_success() {
        return if is_listing(request) { check_page(&String::from_utf8_lossy(response.body())) } else { Ok(()) };
    }
    let body = String::from_utf8_lossy(response.body());
    let failure = Failure {
        request,
        status: response.status().as_u16(),
        headers: response.headers(),
        code: element(&body, "Code").unwrap_or_default(),
        body: &body,
    };
    if failure.is_missing_key() || failure.is_conflict() {
        return Ok(());
    }
    Err(failure.to_error())
}

fn is_listing(request: &Request<Bytes>) -> bool {
    request.uri().query().is_some()
}

/// Fails if a page says that more follow, but not where. `object_store` would take it for the last page.
fn check_page(page: &str) -> Result<()> {
    let has_token = element(page, "NextContinuationToken").is_some_and(|token| !token.is_empty());
    if element(page, "IsTruncated") == Some("true") && !has_token {
        return Err(malformed("NextContinuationToken"));
    }
    Ok(())
}

/// A response whose status is not a success.
struct Failure<'a> {
    request: &'a Request<Bytes>,
    status: u16,
    headers: &'a HeaderMap,
    /// The S3 error code, or empty if the body has none.
    code: &'a str,
    body: &'a str,
}

impl Failure<'_> {
    fn is_missing_key(&self) -> bool {
        self.status == 404 && self.code == "NoSuchKey" && !is_listing(self.request)
    }

    fn is_conflict(&self) -> bool {
        self.request.method() == Method::PUT && matches!(self.status, 304 | 409 | 412)
    }

    fn is_unauthenticated(&self) -> bool {
        self.status == 401 || REJECTED_CREDENTIALS.contains(&self.code)
    }

    fn lacks_checksum(&self) -> bool {
        let text = self.body.to_ascii_lowercase();
        let mentions_checksum = text.contains("content-md5") || text.contains("checksum");
        self.request.method() == Method::PUT && self.status == 400 && mentions_checksum
    }

    /// Returns the region to which the server redirects the request, if it does.
    fn redirect_region(&self) -> Option<&str> {
        let is_redirect = matches!(self.status, 301 | 307) || WRONG_REGION.contains(&self.code);
        if !is_redirect {
            return None;
        }
        let in_header = self.headers.get("x-amz-bucket-region").and_then(|value| value.to_str().ok());
        in_header.or(element(self.body, "Region"))
    }

    fn to_error(&self) -> Error {
        let lacks_permission = self.status == 403 && self.code == "AccessDenied";
        let mut error = self.classify().with_marker_if::<AccessDenied>(lacks_permission);
        if let Some(delay) = retry_after(self.headers) {
            error = error.with_retry_after(delay);
        }
        // The marker or the source shows the caller which change could make the request succeed.
        if self.is_unauthenticated() {
            error.with_marker::<Unauthenticated>()
        } else if let Some(region) = self.redirect_region() {
            error.with_source(Correction::Region(region.to_owned()))
        } else if self.lacks_checksum() {
            error.with_source(Correction::Checksum)
        } else {
            error
        }
    }

    /// Selects the kind and the message. The first rule that applies decides.
    fn classify(&self) -> Error {
        use ErrorKind::{Denied, InvalidConfig, Unavailable, Unsupported};

        let Self { request, status, code, .. } = *self;
        if status == 404 && code == "NoSuchKey" {
            // The server has mistaken a listing for the read of an object.
            self.describe(InvalidConfig, "remove the bucket's name from the endpoint")
        } else if matches!(code, "NoSuchBucket" | "InvalidBucketName") {
            self.describe(InvalidConfig, "the bucket does not exist")
        } else if self.is_unauthenticated() {
            self.describe(Denied, "the server rejected the credentials")
        } else if status != 307
            && let Some(region) = self.redirect_region()
        {
            self.describe(InvalidConfig, &format!("wrong region; set region={}", shell_word(region)))
        } else if status == 429 || code.contains("SlowDown") || code.contains("Throttl") {
            self.describe(Unavailable, "the server is throttling requests")
        } else if code == "TemporaryRedirect" {
            self.describe(Unavailable, "a new bucket is redirected; check the region")
        } else if status == 501 {
            self.describe(Unsupported, "the server does not support conditional writes, or another header")
        } else if status >= 500 || status == 408 || TRANSIENT.contains(&code) {
            self.describe(Unavailable, "the server is unavailable")
        } else if code.is_empty() && matches!(status, 300..=400 | 404 | 405) {
            self.describe(InvalidConfig, "wrong endpoint; check its scheme, host and port")
        } else if code == "AccessDenied" && request.method() == Method::PUT {
            self.describe(Denied, "no permission to write")
        } else if code == "AccessDenied" && request.method() == Method::GET {
            self.describe(Denied, "no permission to read or to list")
        } else {
            self.describe(Denied, "the server denied the request")
        }
    }

    /// Adds the status, and the server's code and message, to `summary`.
    fn describe(&self, kind: ErrorKind, summary: &str) -> Error {
        let server_message = element(self.body, "Message").unwrap_or_default();
        let mut details = format!("HTTP {}", self.status);
        for text in [self.code, server_message] {
            if !text.is_empty() {
                details += &format!(", {}", truncate(text, MAX_DETAIL_LENGTH));
            }
        }
        Error::new(kind, format!("{summary} ({details})"))
    }
}

/// Returns the text of the first XML element with this name.
pub(crate) fn element<'a>(body: &'a str, name: &str) -> Option<&'a str> {
    let (_, after_tag) = body.split_once(&format!("<{name}>"))?;
    after_tag.split('<').next()
}

/// Extracts the error that `Transport` returned from the `object_store` error that wraps it. If there is none, reports
/// a malformed response.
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_missing_permission_is_marked_and_rejected_keys_are_not() {
        for (code, is_marked) in [("AccessDenied", true), ("InvalidAccessKeyId", false)] {
            let response = Response::builder().status(403).body(format!("<Code>{code}</Code>").into()).unwrap();
            let error = check(&Request::default(), &response).unwrap_err();
            assert_eq!(error.has_marker::<AccessDenied>(), is_marked, "{error}");
        }
    }
}
