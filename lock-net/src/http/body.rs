//! Reads the body of a response, up to a limit.
use http_body_util::{BodyExt, LengthLimitError, Limited};
use hyper::Response;
use hyper::body::{Body, Bytes};
use lock_core::internal::with_causes;
use lock_core::{Error, ErrorKind, Result};

use crate::error::response_too_large;

/// The limit is above the largest Kubernetes object, and the largest page of S3 keys. It is kept low because parsed
/// JSON is many times larger than its text.
const MAX_MIB: usize = 4;

/// A request extension. If the body of a successful response has more bytes than this, the response is returned with an
/// empty body, and the rest of it is not read.
#[derive(Clone, Copy, Debug)]
pub struct DiscardAbove(pub usize);

/// A response extension: the body was discarded, so the connection cannot be used again.
#[derive(Clone, Copy)]
pub(super) struct Discarded;

/// Reads the whole body, unless `discard` applies.
///
/// # Errors
///
/// `Unavailable` if the body is incomplete or too large.
pub async fn read_response<B>(response: Response<B>, discard: Option<DiscardAbove>) -> Result<Response<Bytes>>
where
    B: Body<Error: Into<Box<dyn std::error::Error + Send + Sync>>>,
{
    let (mut head, body) = response.into_parts();
    let discard = discard.filter(|_| head.status.is_success());
    let limit = discard.map_or(MAX_MIB << 20, |DiscardAbove(bytes)| bytes);
    match Limited::new(body, limit).collect().await {
        Ok(body) => Ok(Response::from_parts(head, body.to_bytes())),
        Err(error) if !error.is::<LengthLimitError>() => Err(Error::new(ErrorKind::Unavailable, with_causes(&*error))),
        Err(_) if discard.is_some() => {
            head.extensions.insert(Discarded);
            Ok(Response::from_parts(head, Bytes::new()))
        }
        Err(_) => Err(response_too_large(ErrorKind::Unavailable, MAX_MIB)),
    }
}
