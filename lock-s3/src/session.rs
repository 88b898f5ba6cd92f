//! The requests for objects, with one set of keys and in one region.
use std::sync::Arc;

use hyper::body::Bytes;
use lock_core::{Password, Result, Secret};
use lock_fence::is_conflict;
use lock_net::http::{DiscardAbove, Pool};
use lock_record::MAX_RECORD_BYTES;
use object_store::aws::{AmazonS3, AwsCredential, Checksum};
use object_store::list::{PaginatedListOptions, PaginatedListResult, PaginatedListStore};
use object_store::path::Path;
use object_store::{GetOptions, ObjectStore, PutMode, PutOptions, StaticCredentialProvider, UpdateVersion};

use crate::config::S3Config;
use crate::error::{Correction, from_store, invalid, malformed};
use crate::location::Location;
use crate::network::Network;
use crate::transport::Trace;

/// The settings that a server's response can correct.
#[derive(Clone)]
pub(crate) struct SessionOptions {
    pub(crate) location: Location,
    sends_checksum: bool,
}

impl SessionOptions {
    /// Initially, only Amazon S3 gets a checksum header, since some other servers reject it.
    pub(crate) fn new(location: Location) -> Self {
        Self { sends_checksum: location.is_amazon(), location }
    }

    /// Returns `None` if the correction would change nothing, or lead to another bucket.
    pub(crate) fn corrected(&self, correction: &Correction) -> Option<Self> {
        match correction {
            Correction::Region(region) => Some(Self { location: self.location.in_region(region)?, ..*self }),
            Correction::Checksum if self.sends_checksum => None,
            Correction::Checksum => Some(Self { sends_checksum: true, ..self.clone() }),
        }
    }
}

pub(crate) struct Object {
    pub(crate) e_tag: String,
    pub(crate) content: Bytes,
}

pub(crate) struct Session {
    pub(crate) client: AmazonS3,
    pub(crate) pool: Arc<Pool>,
    pub(crate) options: SessionOptions,
}

impl Session {
    /// Creates a session without connecting.
    pub(crate) async fn new(
        config: &S3Config,
        network: &Network,
        options: SessionOptions,
        keys: &AwsCredential,
    ) -> Result<Arc<Self>> {
        let bucket = options.location.bucket(config)?;
        let mut transport = network.bucket_transport(&bucket).await?;
        transport.secret = keys.token.clone().map(Secret::new);
        // A secret key gets the same hints as a password, such as the one about trailing whitespace.
        let (_, hint) = Password::Given(Secret::new(&keys.secret_key)).read_with_hint()?;
        transport.hint = hint;
        let pool = Arc::clone(&transport.pool);

        let keys = AwsCredential {
            key_id: keys.key_id.clone(),
            secret_key: keys.secret_key.clone(),
            token: keys.token.clone(),
        };
        let mut builder = transport
            .builder()
            .with_credentials(Arc::new(StaticCredentialProvider::new(keys)))
            .with_region(&options.location.region)
            .with_bucket_name(&config.bucket)
            // `bucket` already includes the bucket's name, in its host or its path. In virtual-hosted mode,
            // `object_store` uses that endpoint unchanged.
            .with_virtual_hosted_style_request(true)
            .with_endpoint(bucket.to_string())
            .with_disable_bulk_delete(true);
        if options.sends_checksum {
            builder = builder.with_checksum_algorithm(Checksum::SHA256);
        }
        let setting = |name: &str| name.parse().expect("object_store has this setting");
        if let Some(encryption) = &config.sse {
            builder = builder.with_config(setting("aws_server_side_encryption"), encryption);
        }
        if let Some(key) = &config.sse_kms_key {
            builder = builder.with_config(setting("aws_sse_kms_key_id"), key);
        }
        let client = builder.build().map_err(|_| invalid("invalid sse_kms_key"))?;
        Ok(Arc::new(Self { client, pool, options }))
    }

    pub(crate) fn is_amazon(&self) -> bool {
        self.options.location.is_amazon()
    }

    /// Returns the object, if it exists. If it is too large for a record, its content is empty, and thus damaged.
    pub(crate) async fn get(self: Arc<Self>, path: &Path, trace: &Trace) -> Result<Option<Object>> {
        let mut options = GetOptions { extensions: trace.extensions(), ..GetOptions::default() };
        options.extensions.insert(DiscardAbove(MAX_RECORD_BYTES));
        let mut object = match self.client.get_opts(path, options).await {
            Err(object_store::Error::NotFound { .. }) => return Ok(None),
            result => result.map_err(from_store)?,
        };
        let e_tag = object.meta.e_tag.take().ok_or_else(|| malformed("ETag"))?;
        let content = object.bytes().await.map_err(from_store)?;
        Ok(Some(Object { e_tag, content }))
    }

    /// Replaces the object if its ETag is `previous_e_tag`, or creates the object if `previous_e_tag` is `None`.
    /// Returns the new ETag, or `None` after a conflict.
    pub(crate) async fn put(
        self: Arc<Self>,
        path: &Path,
        previous_e_tag: Option<String>,
        content: String,
        trace: &Trace,
    ) -> Result<Option<String>> {
        let mode = if previous_e_tag.is_some() {
            PutMode::Update(UpdateVersion { e_tag: previous_e_tag, version: None })
        } else {
            PutMode::Create
        };
        let options = PutOptions { mode, extensions: trace.extensions(), ..PutOptions::default() };
        match self.client.put_opts(path, content.into(), options).await {
            Ok(written) => Ok(Some(written.e_tag.ok_or_else(|| malformed("ETag"))?)),
            Err(error) if is_conflict(&error) => Ok(None),
            Err(error) => Err(from_store(error)),
        }
    }

    /// Returns one page of the objects whose keys start with `prefix` and have no slash after that prefix.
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
