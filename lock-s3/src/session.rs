//! The requests for objects, with one set of keys.
use std::sync::Arc;
use std::time::Duration;

use hyper::body::Bytes;
use lock_core::{Password, ResolvedOptions, Result, Secret};
use lock_fence::is_conflict;
use lock_net::SharedTimeouts;
use lock_net::http::{Load, Pool};
use object_store::aws::AmazonS3;
use object_store::list::{PaginatedListOptions, PaginatedListResult, PaginatedListStore};
use object_store::path::Path;
use object_store::{GetOptions, ObjectStore, PutMode, PutOptions, StaticCredentialProvider, UpdateVersion};

use crate::config::S3Config;
use crate::environment::Environment;
use crate::error::{from_store, invalid, malformed};
use crate::transport::{Trace, Transport};

pub(crate) struct SessionSource(pub(crate) S3Config, pub(crate) Environment);

impl Load for SessionSource {
    type Session = Session;

    async fn load(&mut self, timeouts: &SharedTimeouts) -> Result<(Session, Duration)> {
        let Self(config, environment) = self;
        let target = environment.resolve(config)?;
        let mut transport = Transport::new(&target.bucket, &target.tls, timeouts).await?;
        let keys = target.keys.fetch(timeouts).await?;
        transport.secret = keys.token.clone().map(Secret::new);
        (_, transport.hint) = Password::Given(Secret::new(&keys.secret_key)).read_with_hint()?;
        let pool = Arc::clone(&transport.pool);
        let mut builder = transport
            .builder()
            .with_credentials(Arc::new(StaticCredentialProvider::new(keys)))
            .with_region(target.region)
            .with_bucket_name(&config.bucket)
            // In this mode it uses the endpoint unchanged.
            .with_virtual_hosted_style_request(true)
            .with_endpoint(target.bucket.to_string())
            .with_disable_bulk_delete(true);
        for (name, value) in [("aws_server_side_encryption", &config.sse), ("aws_sse_kms_key_id", &config.sse_kms_key)]
        {
            let name = name.parse().expect("object_store has this setting");
            builder = value.iter().fold(builder, |builder, value| builder.with_config(name, value));
        }
        let client = builder.build().map_err(|_| invalid("invalid sse_kms_key"))?;
        let session = Session { client, pool, is_amazon: target.is_amazon, resolved: target.resolved };
        Ok((session, target.keys.refresh_interval()))
    }

    fn close_idle(session: &Session) {
        session.pool.close_idle();
    }
}

pub(crate) struct Session {
    pub(crate) client: AmazonS3,
    pub(crate) pool: Arc<Pool>,
    pub(crate) is_amazon: bool,
    pub(crate) resolved: ResolvedOptions,
}

impl Session {
    /// Returns the ETag and the content, if the object exists.
    pub(crate) async fn get(self: Arc<Self>, path: &Path, trace: &Trace) -> Result<Option<(String, Bytes)>> {
        let options = GetOptions { extensions: trace.extensions(), ..GetOptions::default() };
        let mut object = match self.client.get_opts(path, options).await {
            Err(object_store::Error::NotFound { .. }) => return Ok(None),
            result => result.map_err(from_store)?,
        };
        let tag = object.meta.e_tag.take().ok_or_else(|| malformed("ETag"))?;
        Ok(Some((tag, object.bytes().await.map_err(from_store)?)))
    }

    /// Returns the new ETag, or `None` after a conflict.
    pub(crate) async fn put(
        self: Arc<Self>,
        path: &Path,
        tag: Option<String>,
        content: String,
        trace: &Trace,
    ) -> Result<Option<String>> {
        let mode =
            if tag.is_some() { PutMode::Update(UpdateVersion { e_tag: tag, version: None }) } else { PutMode::Create };
        let options = PutOptions { mode, extensions: trace.extensions(), ..PutOptions::default() };
        match self.client.put_opts(path, content.into(), options).await {
            Err(error) if is_conflict(&error) => Ok(None),
            result => result.map_err(from_store)?.e_tag.ok_or_else(|| malformed("ETag")).map(Some),
        }
    }

    /// Returns one page of the objects whose keys start with `prefix` and have no later slash.
    pub(crate) async fn list(
        self: Arc<Self>,
        prefix: &str,
        page_token: Option<String>,
        trace: &Trace,
    ) -> Result<PaginatedListResult> {
        let extensions = trace.extensions();
        let options =
            PaginatedListOptions { delimiter: Some("/".into()), page_token, extensions, ..Default::default() };
        self.client.list_paginated(Some(prefix), options).await.map_err(from_store)
    }
}
