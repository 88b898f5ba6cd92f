//! The HTTP client that `object_store` is given. Its built-in client would hide the server's time, follow redirects and
//! ignore our timeouts.
use std::fmt;
use std::sync::{Arc, Mutex};

use http_body_util::BodyExt;
use hyper::body::Bytes;
use hyper::header::{AUTHORIZATION, CONTENT_LENGTH, DATE, HeaderValue};
use hyper::{HeaderMap, Request, Response};
use lock_core::internal::{MASK, lock};
use lock_core::{Result, Secret, async_trait, report_progress};
use lock_net::http::Pool;
use lock_record::ServerTime;
use object_store::aws::AmazonS3Builder;
use object_store::client::{
    HttpClient, HttpConnector, HttpError, HttpErrorKind, HttpRequest, HttpResponse, HttpService,
};
use object_store::{ClientOptions, Extensions, RetryConfig};
use tokio::time::Instant;

use crate::crypto::Crypto;
use crate::error::{check, malformed};

/// The headers of a response, and the period in which the server has produced them.
pub(crate) struct Exchange {
    pub(crate) sent: Instant,
    pub(crate) received: Instant,
    pub(crate) is_success: bool,
    pub(crate) headers: HeaderMap,
}

impl Exchange {
    pub(crate) fn time(&self) -> Option<ServerTime> {
        let date = self.headers.get(DATE)?.to_str().ok()?;
        httpdate::parse_http_date(date).ok().map(ServerTime::from)
    }
}

/// A request extension that collects the headers of responses, including those for a missing key.
#[derive(Clone, Default)]
pub(crate) struct Trace {
    pub(crate) exchanges: Arc<Mutex<Vec<Exchange>>>,
}

impl Trace {
    pub(crate) fn extensions(&self) -> Extensions {
        let mut extensions = Extensions::new();
        extensions.insert(self.clone());
        extensions
    }

    /// Returns the time of the first response.
    pub(crate) fn time(&self) -> Result<ServerTime> {
        lock(&self.exchanges).first().and_then(Exchange::time).ok_or_else(|| malformed("Date header"))
    }
}

#[derive(Clone)]
pub(crate) struct Transport {
    pub(crate) pool: Arc<Pool>,
    pub(crate) authorization: Option<HeaderValue>,
    /// The token that each request includes. An error response may repeat it, so `send` masks it.
    pub(crate) secret: Option<Secret>,
    /// A probable cause to report if the server rejects the keys.
    pub(crate) hint: Option<&'static str>,
}

impl Transport {
    pub(crate) fn new(pool: Pool) -> Self {
        Self { pool: Arc::new(pool), authorization: None, secret: None, hint: None }
    }

    pub(crate) fn builder(self) -> AmazonS3Builder {
        // Turn off retries. If a write had succeeded and was resent, the copy would fail its condition, and the write
        // would be reported as a conflict.
        let retry = RetryConfig { max_retries: 0, ..RetryConfig::default() };
        AmazonS3Builder::new().with_http_connector(self).with_crypto_provider(Arc::new(Crypto)).with_retry(retry)
    }

    /// Sends a request. Returns the response if it is a success, a missing key or a conflict, and an error otherwise.
    pub(crate) async fn send(&self, request: HttpRequest) -> Result<Response<Bytes>> {
        let (mut head, body) = request.into_parts();
        if let Some(token) = &self.authorization {
            head.headers.append(AUTHORIZATION, token.clone());
        }
        let body = body.collect().await.expect("the body is in memory");
        let request = Request::from_parts(head, body.to_bytes());

        let address = &self.pool.endpoint().address;
        let sent = Instant::now();
        let mut response = self.pool.send(&request).await.map_err(|error| error.in_context(address))?;
        report_progress();

        if !response.status().is_success()
            && let Some(secret) = &self.secret
            && !secret.expose().is_empty()
        {
            response = response.map(|body| String::from_utf8_lossy(&body).replace(secret.expose(), MASK).into());
        }
        let server = || format!("{address}{}", self.pool.describe_route());
        check(&request, &response).map_err(|error| error.with_rejection_hint(self.hint).in_context(server()))?;

        if let Some(Trace { exchanges }) = request.extensions().get() {
            lock(exchanges).push(Exchange {
                sent,
                received: Instant::now(),
                is_success: response.status().is_success(),
                headers: response.headers().clone(),
            });
        }
        Ok(response)
    }
}

impl HttpConnector for Transport {
    fn connect(&self, _: &ClientOptions) -> object_store::Result<HttpClient> {
        Ok(HttpClient::new(self.clone()))
    }
}

#[async_trait]
impl HttpService for Transport {
    async fn call(&self, request: HttpRequest) -> Result<HttpResponse, HttpError> {
        let mut response = self.send(request).await.map_err(|error| HttpError::new(HttpErrorKind::Unknown, error))?;
        // `object_store` requires `Content-Length`, which is missing if a proxy has sent the body in chunks.
        let length = response.body().len();
        response.headers_mut().insert(CONTENT_LENGTH, length.into());
        Ok(response.map(Into::into))
    }
}

impl fmt::Debug for Transport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Transport").finish_non_exhaustive()
    }
}
