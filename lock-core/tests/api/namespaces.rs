//! The stored names of a namespace, their limits, and listings in pages.
use lock_core::{
    Attempt, Backend, Capabilities, Claim, ErrorKind, Extension, Holder, LockClient, LockName, MemoryBackend, Page,
    Release, Result, async_trait,
};

fn client(service: &MemoryBackend, namespace: &str) -> LockClient {
    LockClient::builder(service.clone()).namespace(namespace).unwrap().build()
}

fn name(text: &str) -> LockName {
    LockName::new(text).unwrap()
}

/// Clients of different releases share this format.
#[tokio::test]
async fn the_stored_names_are_fixed() {
    let service = MemoryBackend::new();
    let plain = LockClient::new(service.clone());
    let staging = client(&service, "staging");
    let _guards = [staging.lock("a/b").await.unwrap(), plain.lock("staging/a/b").await.unwrap()];
    let names = Vec::from_iter(plain.list("").await.unwrap().into_iter().map(|holder| holder.name));
    assert_eq!(names, [name("@ns:staging/a/b"), name("staging/a/b")]);

    let backend = LockClient::builder(service.clone()).namespace("staging").unwrap().into_backend();
    backend.raise_watermark(&name("nightly"), 7).await.unwrap();
    assert_eq!(service.raise_watermark(&name("@ns:staging/nightly"), 0).await.unwrap(), 7);
}

#[test]
fn an_invalid_namespace_is_refused() {
    for namespace in ["", "a/b", "a b", "$ENV", "é", &"x".repeat(65)] {
        let error = LockClient::builder(MemoryBackend::new()).namespace(namespace).unwrap_err();
        assert_eq!(error.kind(), ErrorKind::InvalidConfig, "{namespace}");
    }
}

#[tokio::test]
async fn the_namespace_counts_towards_the_length_of_a_name() {
    let locks = client(&MemoryBackend::new(), "staging");
    let _guard = locks.lock("x".repeat(500)).await.unwrap();
    let _permit = locks.semaphore("x".repeat(489), 256).await.unwrap();
    let too_long = locks.lock("x".repeat(501));
    for (error, limit) in [
        (too_long.acquire().await.unwrap_err(), 500),
        (too_long.inspect().await.unwrap_err(), 500),
        (locks.semaphore("x".repeat(490), 1).await.unwrap_err(), 489),
    ] {
        assert_eq!(error.kind(), ErrorKind::InvalidName);
        assert!(error.to_string().contains(&format!("at most {limit} bytes")), "{error}");
    }
    assert_eq!(locks.close(std::time::Duration::from_secs(5)).await, []);
}

/// Lists these watermarks, two on each page.
#[derive(Debug)]
struct Pages(&'static [&'static str]);

#[async_trait]
impl Backend for Pages {
    fn capabilities(&self) -> Capabilities {
        MemoryBackend::new().capabilities()
    }

    async fn list_watermarks(&self, after: Option<&LockName>) -> Result<Page<LockName>> {
        let names = self.0.iter().copied().map(name);
        let remaining = names.filter(|name| after.is_none_or(|after| name > after));
        let items = Vec::from_iter(remaining.take(2));
        Ok(match items.get(1).cloned() {
            Some(last) => Page::and_more(items, last),
            None => Page::last(items),
        })
    }

    async fn try_acquire(&self, _: &Claim) -> Result<Attempt> {
        unreachable!()
    }

    async fn extend(&self, _: &Claim) -> Result<Extension> {
        unreachable!()
    }

    async fn release(&self, _: &Claim) -> Result<Release> {
        unreachable!()
    }

    async fn inspect(&self, _: &LockName) -> Result<Option<Holder>> {
        unreachable!()
    }
}

#[tokio::test]
async fn a_listing_of_watermarks_starts_and_ends_with_the_namespace() {
    let stored = &["@ns:a/1", "@ns:b.2/1", "@ns:b/", "@ns:b/1", "@ns:b/2", "@ns:b/3", "@ns:c/1", "x", "y"];
    let backend = LockClient::builder(Pages(stored)).namespace("b").unwrap().into_backend();
    let first = backend.list_watermarks(None).await.unwrap();
    assert_eq!(first, Page::and_more(vec![name("1"), name("2")], name("2")));
    assert_eq!(backend.list_watermarks(first.next.as_ref()).await.unwrap(), Page::last(vec![name("3")]));
}
