//! Renews several leases on one gRPC stream. etcd-client opens a stream for each lease, which costs much more CPU time.
use std::collections::HashSet;

use futures_util::{StreamExt, stream};
use tokio_util::sync::CancellationToken;
use tonic::client::Grpc;
use tonic::codegen::http::uri::PathAndQuery;
use tonic::codegen::http::{HeaderMap, HeaderValue};
use tonic::metadata::MetadataMap;
use tonic::transport::Channel;
use tonic::{Request, Status};
use tonic_prost::ProstCodec;

use crate::connection::authentication::Token;

const METHOD: &str = "/etcdserverpb.Lease/LeaseKeepAlive";

#[derive(prost::Message)]
struct KeepAliveRequest {
    #[prost(int64, tag = "1")]
    id: i64,
}

#[derive(prost::Message)]
struct KeepAliveResponse {
    #[prost(int64, tag = "2")]
    id: i64,
    /// The new TTL in seconds, or 0 if the lease does not exist.
    #[prost(int64, tag = "3")]
    ttl: i64,
}

/// Sends a keep-alive for each lease, and returns the IDs of those that still exist.
pub(super) async fn keep_alive(
    channel: Channel,
    token: Option<Token>,
    mut pending: HashSet<i64>,
) -> Result<HashSet<i64>, Status> {
    // Keep the request stream open until this function returns. If that stream ended earlier, grpc-proxy would drop the
    // pending responses.
    let ended = CancellationToken::new();
    let _end_on_drop = ended.clone().drop_guard();
    let requests = stream::iter(pending.clone()).map(|id| KeepAliveRequest { id }).chain(stream::pending());
    let mut request = Request::new(requests.take_until(ended.cancelled_owned()));

    let mut headers = HeaderMap::new();
    headers.insert("hasleader", HeaderValue::from_static("true"));
    if let Some(token) = token {
        headers.insert("token", token);
    }
    *request.metadata_mut() = MetadataMap::from_headers(headers);

    let mut grpc = Grpc::new(channel);
    grpc.ready().await.map_err(|error| Status::from_error(error.into()))?;
    let codec = ProstCodec::<KeepAliveRequest, KeepAliveResponse>::default();
    let mut responses = grpc.streaming(request, PathAndQuery::from_static(METHOD), codec).await?.into_inner();

    let mut alive = HashSet::new();
    while !pending.is_empty() {
        let response = responses.message().await?.ok_or_else(|| Status::unavailable("the keep-alive stream ended"))?;
        let was_pending = pending.remove(&response.id);
        if was_pending && response.ttl > 0 {
            alive.insert(response.id);
        }
    }
    Ok(alive)
}
