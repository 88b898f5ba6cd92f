//! Sends requests with the application's own client, which knows the server and the credentials.
use std::fmt;
use std::panic::AssertUnwindSafe;
use std::sync::Arc;

use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use http_body_util::BodyExt;
use hyper::body::{Body, Bytes};
use lock_core::internal::with_causes;
use lock_core::{Error, ErrorKind, Result};
use lock_net::SharedTimeouts;
use lock_net::http::{read_response, within};

use super::message::{Request, Response, StreamedBody};

type BoxError = Box<dyn std::error::Error + Send + Sync>;
type PendingResponse = BoxFuture<'static, Result<hyper::Response<StreamedBody>>>;
type Sender = dyn Fn(hyper::Request<Bytes>) -> PendingResponse + Send + Sync;

// A `dyn Fn` is not unwind safe. `AssertUnwindSafe` keeps `KubernetesConfig`, which contains this type, unwind safe.
pub(crate) struct ExternalClient(AssertUnwindSafe<Arc<Sender>>);

impl ExternalClient {
    pub(crate) fn new<F, B, E>(send: impl Fn(hyper::Request<Bytes>) -> F + Send + Sync + 'static) -> Self
    where
        F: Future<Output = Result<hyper::Response<B>, E>> + Send + 'static,
        B: Body<Data = Bytes, Error: Into<BoxError>> + Send + 'static,
        E: Into<BoxError>,
    {
        // Replaces the application's body and error types with ours.
        let convert = |result: Result<hyper::Response<B>, E>| match result {
            Ok(response) => Ok(response.map(|body| body.map_err(|error| failure(error.into())).boxed_unsync())),
            Err(error) => Err(failure(error.into())),
        };
        let boxed_send = move |request| send(request).map(convert).boxed();
        Self(AssertUnwindSafe(Arc::new(boxed_send)))
    }

    pub(super) async fn send(&self, request: &Request, timeouts: &SharedTimeouts) -> Result<Response> {
        let exchange = async { read_response(self.start(request)?.await?, None).await };
        let mut response = Response::from(within(timeouts.response(), exchange).await?);
        // By default, kube resends a request after 429, 503 and 504. So whatever the response to a write is, an earlier
        // copy of that write may have taken effect.
        response.may_follow_effect = !request.is_read();
        Ok(response)
    }

    pub(super) async fn open_stream(
        &self,
        request: &Request,
        timeouts: &SharedTimeouts,
    ) -> Result<hyper::Response<StreamedBody>> {
        within(timeouts.request(), self.start(request)?).await
    }

    fn start(&self, request: &Request) -> Result<PendingResponse> {
        let Self(AssertUnwindSafe(send)) = self;
        // The base path is empty, because the application's client adds the path of the server's URL itself.
        Ok(send(request.encode("")?))
    }
}

fn failure(error: BoxError) -> Error {
    Error::new(ErrorKind::Unavailable, format!("the application's client failed: {}", with_causes(&*error)))
        .with_source(error)
}

impl Clone for ExternalClient {
    fn clone(&self) -> Self {
        Self(AssertUnwindSafe(Arc::clone(&self.0)))
    }
}

impl fmt::Debug for ExternalClient {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ExternalClient").finish_non_exhaustive()
    }
}
