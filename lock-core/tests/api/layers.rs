//! An `Arc`, a third party's wrapper, a namespace and a token offset forward each call to their backend, and translate
//! its names and tokens.
use std::sync::Arc;

use lock_core::{
    Attempt, Backend, Capabilities, Claim, ErrorKind, Extension, FencingToken, Grant, Holder, LockClient, LockName,
    MemoryBackend, Mode, Op, Place, Release, Result, Timeouts, Watching, async_trait,
};

use crate::recorder::{Recorder, entry};
use crate::scripted::{Scripted, TTL, grant, locked, token};

/// A recorder behind a layer.
struct Layer {
    service: Arc<Recorder>,
    backend: Arc<dyn Backend>,
    /// The service's name for the lock `a`.
    stored_name: &'static str,
    offset: u64,
}

fn layers(recorder: impl Fn() -> Recorder) -> [Layer; 3] {
    [(None, "a", 0), (Some("n"), "@ns:n/a", 0), (None, "a", 100)].map(|(namespace, stored_name, offset)| {
        let service = Arc::new(recorder());
        let mut builder = LockClient::builder(Arc::clone(&service)).token_offset(offset);
        if let Some(namespace) = namespace {
            builder = builder.namespace(namespace).unwrap();
        }
        Layer { service, backend: builder.into_backend(), stored_name, offset }
    })
}

/// A wrapper with only the methods that it has to implement.
#[derive(Debug)]
struct Wrapper(Arc<dyn Backend>);

#[async_trait]
impl Backend for Wrapper {
    fn wrapped_backend(&self) -> Option<&dyn Backend> {
        Some(&*self.0)
    }

    fn capabilities(&self) -> Capabilities {
        self.0.capabilities()
    }

    async fn try_acquire(&self, claim: &Claim) -> Result<Attempt> {
        self.0.try_acquire(claim).await
    }

    async fn extend(&self, claim: &Claim) -> Result<Extension> {
        self.0.extend(claim).await
    }

    async fn release(&self, claim: &Claim) -> Result<Release> {
        self.0.release(claim).await
    }

    async fn inspect(&self, name: &LockName) -> Result<Option<Holder>> {
        self.0.inspect(name).await
    }
}

fn name() -> LockName {
    LockName::new("a").unwrap()
}

/// A new method is forwarded by default. If it has a name or a token, the namespace or the offset has to override it.
#[test]
fn these_tests_call_every_method_of_the_trait() {
    let lines = include_str!("../../src/backend/mod.rs").lines();
    let methods = lines.filter_map(|line| line.strip_prefix("    fn ").or(line.strip_prefix("    async fn ")));
    let names = Vec::from_iter(methods.map(|signature| signature.split('(').next().unwrap()));
    assert!(names.contains(&"try_acquire"));
    for name in names {
        assert!(include_str!("layers.rs").contains(&format!(".{name}(")), "no test of the layers calls {name}");
    }
}

#[tokio::test]
async fn the_service_receives_its_own_names_and_tokens() {
    for Layer { service, backend, stored_name, offset } in layers(Recorder::default) {
        let mut claim = Claim::new(name(), TTL);
        claim.above = Some(token(offset + 5));
        let mut shared = claim.clone();
        shared.mode = Mode::Shared;
        backend.try_acquire_shared(&shared).await.unwrap();
        let backend = Wrapper(backend);
        backend.try_acquire(&claim).await.unwrap();
        claim.token = Some(token(offset + 7));
        backend.extend(&claim).await.unwrap();
        backend.watch(&claim, Watching::Grant).await;
        backend.release(&claim).await.unwrap();
        backend.watch_holder(&name(), Some(&entry(&name(), "holder", offset + 7))).await;
        backend.force_release(&name(), claim.token).await.unwrap();
        backend.inspect(&name()).await.unwrap();
        backend.holders(&name()).await.unwrap();
        backend.queued_claims(&name()).await.unwrap();
        backend.list("a", None).await.unwrap();
        backend.raise_watermark(&name(), 3).await.unwrap();
        backend.list_watermarks(Some(&name())).await.unwrap();
        backend.clear_watermark(&name()).await.unwrap();
        assert_eq!(backend.shard(&name()), Some(stored_name.len()));
        backend.close().await;
        let expected = [
            format!("try_acquire_shared {stored_name} None above Some(5)"),
            format!("try_acquire {stored_name} None above Some(5)"),
            format!("extend {stored_name} Some(7) above Some(5)"),
            format!("watch Grant {stored_name} Some(7) above Some(5)"),
            format!("release {stored_name} Some(7) above Some(5)"),
            format!("watch_holder {stored_name} seen {stored_name} Some(7)"),
            format!("force_release {stored_name} Some(7)"),
            format!("inspect {stored_name}"),
            format!("holders {stored_name}"),
            format!("queued_claims {stored_name}"),
            format!("list {stored_name}"),
            format!("raise_watermark {stored_name} 3"),
            format!("list_watermarks {stored_name}"),
            format!("clear_watermark {stored_name}"),
            "close".to_owned(),
        ];
        assert_eq!(*locked(&service.calls), expected);
    }
}

#[tokio::test]
async fn the_client_receives_its_own_names_and_tokens() {
    for Layer { backend, offset, .. } in layers(Recorder::default) {
        let queue = [entry(&name(), "holder", offset + 7), entry(&name(), "waiter", offset + 8)];
        assert_eq!(backend.try_acquire(&Claim::new(name(), TTL)).await.unwrap(), grant(offset + 7, TTL));
        assert_eq!(backend.inspect(&name()).await.unwrap().as_ref(), queue.first());
        assert_eq!(backend.holders(&name()).await.unwrap(), queue[..1]);
        assert_eq!(backend.queued_claims(&name()).await.unwrap(), queue);
    }
}

#[tokio::test]
async fn the_waiters_are_the_queue_without_its_holders_and_have_no_grant() {
    for Layer { backend, .. } in layers(Recorder::default) {
        let waiters = LockClient::new(backend).lock("a").waiters().await.unwrap();
        assert_eq!(waiters, [Holder::new(name(), "waiter")]);
    }
}

#[tokio::test]
async fn a_layer_has_the_checks_and_the_servers_of_its_backend() {
    for Layer { backend, .. } in layers(Recorder::default) {
        assert_eq!(backend.quick_preflight(TTL).await[0].found, "quick 30s");
        let backend = Wrapper(backend);
        assert_eq!(backend.preflight(TTL).await[0].found, "full 30s");
        assert_eq!(backend.resolved_options().len(), 1);
        assert_eq!(backend.shard_suffixes().await.unwrap(), [" {1}", " {2}"]);
        assert_eq!(backend.server_addresses(), ["server"]);
        assert_eq!(backend.unresponsive_service(), Some("old service"));
    }
}

#[test]
fn a_layer_has_the_connections_of_its_backend() {
    for (needs_connection, has_independent_watches) in [(true, false), (false, true)] {
        for layer in layers(|| Recorder { needs_connection, has_independent_watches, ..Recorder::default() }) {
            assert_eq!(layer.backend.has_independent_watches(), has_independent_watches);
            assert_eq!(locked(&layer.service.timeouts).take(), Some(Timeouts::default()));
            let backend = Wrapper(layer.backend);
            assert_eq!(backend.needs_connection(), needs_connection);
            backend.set_timeouts(Timeouts::default());
            assert_eq!(*locked(&layer.service.timeouts), Some(Timeouts::default()));
        }
    }
}

#[tokio::test]
async fn no_default_bypasses_the_acquire_the_checks_or_the_limits_of_a_wrapper() {
    let backend = Arc::new(Wrapper(Arc::new(Recorder { has_independent_watches: true, ..Recorder::default() })));
    assert!(backend.wrapped_backend().unwrap().has_independent_watches() && !backend.has_independent_watches());
    assert!(backend.wrapped_backend().unwrap().can_pipeline_hand_off() && !backend.can_pipeline_hand_off());
    assert_eq!(backend.quick_preflight(TTL).await[0].found, "full 30s");
    let error = LockClient::new(backend).lock("a").shared().try_acquire().await.unwrap_err();
    assert_eq!(error.kind(), ErrorKind::Unsupported);
}

/// A layer would copy the claim of each call.
#[test]
fn an_offset_of_zero_adds_no_layer() {
    let backend = LockClient::builder(MemoryBackend::new()).token_offset(0).into_backend();
    assert_eq!(format!("{backend:?}"), format!("{:?}", MemoryBackend::new()));
}

#[tokio::test(start_paused = true)]
async fn a_grant_whose_token_has_no_room_for_the_offset_is_released_by_its_token_and_place() {
    let (service, _) = Scripted::default().client();
    let place = Place::new("node");
    service.will_attempt(Ok(Attempt::Granted(Grant::new(FencingToken::MAX, TTL).with_place(place.clone()))));
    let backend = LockClient::builder(service).token_offset(1).into_backend();
    let error = backend.try_acquire(&Claim::new(name(), TTL)).await.unwrap_err();
    assert_eq!(error.kind(), ErrorKind::InvalidConfig);
    let released = service.claims(Op::Release).remove(0);
    assert_eq!(released.token, Some(FencingToken::MAX));
    assert_eq!(released.place, Some(place));
}
