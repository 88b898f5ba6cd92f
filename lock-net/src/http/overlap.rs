use std::convert::Infallible;
use std::future::ready;
use std::sync::Arc;
use std::time::Duration;

use futures_util::{StreamExt, stream};
use http_body_util::combinators::UnsyncBoxBody;
use http_body_util::{BodyExt, StreamBody};
use hyper::body::{Bytes, Frame};
use tokio::sync::Barrier;
use tokio::time::sleep;

/// How long both bodies stay unfinished after both requests have been sent, so that the server starts to process both.
const DELAY: Duration = Duration::from_millis(50);

pub(super) type Body = UnsyncBoxBody<Bytes, Infallible>;

/// A request extension that makes a pair of uploads overlap: neither body ends until both requests have been sent.
#[derive(Clone, Debug)]
pub struct Overlap(Arc<Barrier>);

impl Default for Overlap {
    fn default() -> Self {
        Self(Arc::new(Barrier::new(2)))
    }
}

impl Overlap {
    /// Returns a body that holds back the last byte of `content` until the other upload has reached its last byte too.
    pub(super) fn body(self, mut content: Bytes) -> Body {
        let last_byte = content.split_off(content.len().saturating_sub(1));
        let end = async move {
            self.0.wait().await;
            sleep(DELAY).await;
            last_byte
        };
        let parts = stream::once(ready(content)).chain(stream::once(end));
        StreamBody::new(parts.map(|part| Ok(Frame::data(part)))).boxed_unsync()
    }
}
