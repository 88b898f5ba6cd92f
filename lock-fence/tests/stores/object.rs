use std::fmt;
use std::sync::Arc;

use futures_util::stream::BoxStream;
use lock_core::async_trait;
use lock_fence::{ConditionalStore, Error, ObjectError, ObjectFence};
use object_store::aws::S3ConditionalPut;
use object_store::local::LocalFileSystem;
use object_store::memory::InMemory;
use object_store::path::Path;
use object_store::{
    Attribute, Attributes, CopyOptions, GetOptions, GetResult, ListResult, MultipartUpload, ObjectMeta, ObjectStore,
    ObjectStoreExt, PutMode, PutMultipartOptions, PutOptions, PutPayload, PutResult, Result, RetryConfig,
};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpListener;

use crate::locks::{reader, stale, writer};
use crate::resource::{self, Access, Object, Resource};
use crate::rules;
use crate::store::Store;

async fn content(store: &dyn ObjectStore, path: &str) -> Vec<u8> {
    store.get(&path.into()).await.unwrap().bytes().await.unwrap().into()
}

pub(crate) async fn the_rules_hold_in_memory() {
    let create = async |name: &str| {
        let object = Object::new(InMemory::new(), name.to_owned()).await;
        object.write(rules::OLD_DATA).await.unwrap();
        Box::new(object) as Box<dyn Resource>
    };
    rules::check_all(create, true).await;
}

pub(crate) async fn the_format_is_that_of_other_programs_in_memory() {
    check_format(Arc::new(InMemory::new())).await;
}

pub(crate) async fn the_format_is_that_of_other_programs_on_s3() {
    let store = Store::start("s3").await;
    check_format(Arc::new(resource::s3(store.address()).build().unwrap())).await;
    let disabled = resource::s3(store.address()).with_conditional_put(S3ConditionalPut::Disabled).build().unwrap();
    assert!(matches!(ConditionalStore::new(disabled).await, Err(Error::Unsupported(_))));
}

async fn check_format(objects: Arc<dyn ObjectStore>) {
    let store = ConditionalStore::new(Arc::clone(&objects)).await.unwrap();
    assert_eq!(objects.list_with_delimiter(None).await.unwrap().objects, []);

    objects.put(&"order".into(), "00000000000000000007\nnew\n".into()).await.unwrap();
    assert_eq!(stale(ObjectFence::enter(&store, "order", &*writer(6).await).await), [6, 7]);
    let fence = ObjectFence::enter(&store, "order", &*writer(8).await).await.unwrap();
    assert_eq!(content(&objects, "order").await, b"00000000000000000008\nnew\n");
    // Data that looks like a token line stays data.
    fence.write("00000000000000000099\n").await.unwrap();
    assert_eq!(fence.read().await.unwrap(), "00000000000000000099\n");

    // A writer that knows nothing of readers makes them stale.
    let shared = ObjectFence::enter(&store, "order", &*reader(9).await).await.unwrap();
    assert!(content(&objects, "order").await.starts_with(b"00000000000000000009 00000000000000000008\n"));
    objects.put(&"order".into(), "00000000000000000010\n".into()).await.unwrap();
    assert_eq!(stale(shared.read().await), [9, 10]);

    let old = ObjectFence::enter(&store, "missing", &*writer(1).await).await.unwrap();
    assert_eq!(old.read().await.unwrap(), "");
    ObjectFence::enter(&store, "missing", &*writer(2).await).await.unwrap();
    assert_eq!(stale(old.write("stale").await), [1, 2]);

    let attributes = [(Attribute::ContentType, "text/csv"), (Attribute::Metadata("owner".into()), "billing")];
    let attributes = Attributes::from_iter(attributes);
    for data in [&b""[..], b"\n", b"0", b"99999999999999999999\nz", b"\xff\x00\n\xfe"] {
        objects.put_opts(&"old".into(), data.into(), attributes.clone().into()).await.unwrap();
        let fence = ObjectFence::enter(&store, "old", &*writer(1).await).await.unwrap();
        assert_eq!(fence.read().await.unwrap(), data);
        fence.write("new").await.unwrap();
        let found = objects.get(&"old".into()).await.unwrap().attributes;
        assert!(attributes.iter().all(|(name, value)| found.get(name) == Some(value)), "{found:?}");
    }
}

pub(crate) async fn an_ambiguous_first_line_is_refused_and_kept() {
    let objects = Arc::new(InMemory::new());
    let store = ConditionalStore::new(Arc::clone(&objects)).await.unwrap();
    let lease = writer(1).await;
    for data in ["0\n1\n2\n", "00000000000000000007 apples\n"] {
        objects.put(&"data".into(), data.into()).await.unwrap();
        assert!(matches!(ObjectFence::enter(&store, "data", &lease).await, Err(Error::InvalidRecord(_))));
        assert_eq!(content(&objects, "data").await, data.as_bytes());

        objects.put(&"data".into(), format!("00000000000000000000\n{data}").into()).await.unwrap();
        assert_eq!(ObjectFence::enter(&store, "data", &lease).await.unwrap().read().await.unwrap(), data);
    }
}

pub(crate) async fn an_encoded_object_is_refused_and_kept() {
    let objects = Arc::new(InMemory::new());
    let store = ConditionalStore::new(Arc::clone(&objects)).await.unwrap();
    let attributes = Attributes::from_iter([(Attribute::ContentEncoding, "gzip")]);
    objects.put_opts(&"data".into(), "compressed".into(), attributes.into()).await.unwrap();
    assert!(matches!(ObjectFence::enter(&store, "data", &*writer(1).await).await, Err(Error::Unsupported(_))));
    assert_eq!(content(&objects, "data").await, b"compressed");
}

pub(crate) async fn errors_omit_the_url_and_the_response() {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    tokio::spawn(async move {
        let response =
            "HTTP/1.0 400 Bad Request\r\n\r\n<Error><Code>ExpiredToken</Code><Token-0>secret</Token-0></Error>";
        while let Ok((mut client, _)) = listener.accept().await {
            let _ = client.read(&mut [0; 4096]).await;
            let _ = client.write_all(response.as_bytes()).await;
            let _ = client.shutdown().await;
            let _ = client.read_to_end(&mut Vec::new()).await;
        }
    });
    let closed = lock_lab::Port::reserve().unwrap();
    for (address, summary) in
        [(address, "HTTP status 400, code ExpiredToken"), (closed.address(), "connection refused")]
    {
        let store = resource::s3(address).with_endpoint(format!("http://user:secret@{address}"));
        let store = store.with_retry(RetryConfig { max_retries: 0, ..RetryConfig::default() }).build().unwrap();
        let error = ConditionalStore::new(store).await.unwrap_err();
        assert!(error.to_string().ends_with(summary) && !format!("{error:?}").contains("secret"), "{error:?}");
        let Error::Store(cause) = error else { panic!("{error}") };
        assert!(cause.source().is_none());
        assert!(matches!(cause.downcast_ref::<ObjectError>().unwrap().get_ref(), object_store::Error::Generic { .. }));
    }
}

pub(crate) async fn a_store_that_lacks_or_ignores_conditions_is_refused() {
    let directory = tempfile::tempdir().unwrap();
    assert_refused(LocalFileSystem::new_with_prefix(&directory).unwrap(), "does not support").await;
    for applies in CONDITIONS {
        assert_refused(Faulty { applies, checks_early: false, objects: InMemory::new() }, "ignores").await;
    }
}

pub(crate) async fn a_store_that_checks_a_condition_before_the_upload_is_refused() {
    for applies in CONDITIONS {
        assert_refused(Faulty { applies, checks_early: true, objects: InMemory::new() }, "overlapping").await;
    }
}

async fn assert_refused(store: impl ObjectStore, reason: &str) {
    let store = Arc::new(store);
    let error = ConditionalStore::new(Arc::clone(&store)).await.unwrap_err();
    assert!(matches!(&error, Error::Unsupported(message) if message.contains(reason)), "{error}");
    assert_eq!(store.list_with_delimiter(None).await.unwrap().objects, []);
}

const CONDITIONS: [fn(&PutMode) -> bool; 2] =
    [|mode| matches!(mode, PutMode::Update(_)), |mode| matches!(mode, PutMode::Create)];

/// A store that ignores some conditions, or checks them only when a request begins.
#[derive(Debug)]
struct Faulty {
    applies: fn(&PutMode) -> bool,
    checks_early: bool,
    objects: InMemory,
}

impl fmt::Display for Faulty {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.objects.fmt(f)
    }
}

#[async_trait]
impl ObjectStore for Faulty {
    async fn put_opts(&self, path: &Path, payload: PutPayload, options: PutOptions) -> Result<PutResult> {
        if !(self.applies)(&options.mode) {
            return self.objects.put_opts(path, payload, options).await;
        }
        if self.checks_early {
            self.objects.fork().put_opts(path, payload.clone(), options).await?;
            tokio::task::yield_now().await;
        }
        self.objects.put(path, payload).await
    }

    async fn put_multipart_opts(&self, path: &Path, options: PutMultipartOptions) -> Result<Box<dyn MultipartUpload>> {
        self.objects.put_multipart_opts(path, options).await
    }

    async fn get_opts(&self, path: &Path, options: GetOptions) -> Result<GetResult> {
        self.objects.get_opts(path, options).await
    }

    fn delete_stream(&self, paths: BoxStream<'static, Result<Path>>) -> BoxStream<'static, Result<Path>> {
        self.objects.delete_stream(paths)
    }

    fn list(&self, prefix: Option<&Path>) -> BoxStream<'static, Result<ObjectMeta>> {
        self.objects.list(prefix)
    }

    async fn list_with_delimiter(&self, prefix: Option<&Path>) -> Result<ListResult> {
        self.objects.list_with_delimiter(prefix).await
    }

    async fn copy_opts(&self, from: &Path, to: &Path, options: CopyOptions) -> Result<()> {
        self.objects.copy_opts(from, to, options).await
    }
}
