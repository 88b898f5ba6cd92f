use lock_core::Claim;
use tempfile::TempDir;

use super::*;
use crate::config::FileConfig;
use crate::liveness::clock_id::ClockId;

struct Fixture {
    _temporary: TempDir,
    config: FileConfig,
    claim: Claim,
}

impl Fixture {
    fn new() -> Self {
        let temporary = tempfile::tempdir().unwrap();
        let config = FileConfig::new(temporary.path());
        let claim = Claim::new(LockName::new("a").unwrap(), Duration::from_secs(30));
        Self { _temporary: temporary, config, claim }
    }

    fn root(&self) -> Root<'_> {
        Root::open_or_create(&self.config).unwrap()
    }

    fn record(&self, generation: u64) -> Record {
        let now = self.config.clock().now();
        let generation = Generation(generation);
        let here = ClockId::here().unwrap();
        let record = Record::free(&self.claim.name, generation, generation.next(), here);
        record.with_grant(&self.claim, now, "file 1".parse().unwrap())
    }
}

#[tokio::test]
async fn a_name_is_linked_once_and_a_record_reads_back() {
    let fixture = Fixture::new();
    let root = fixture.root();
    let directory = LockDirectory::open_or_create(&root, &fixture.claim.name).unwrap();
    let record = fixture.record(7);
    assert!(directory.link(&record).await.unwrap());
    assert!(!directory.link(&fixture.record(7)).await.unwrap());
    assert!(directory.link(&fixture.record(3)).await.unwrap());
    assert_eq!(directory.list().await.unwrap(), [Generation(3), Generation(7)]);
    assert_eq!(directory.open(Generation(7)).await.unwrap().unwrap().record, Ok(record));
    assert!(directory.open(Generation(8)).await.unwrap().is_none());
}

#[tokio::test]
async fn a_name_leads_to_its_file_until_that_is_removed() {
    let fixture = Fixture::new();
    let root = fixture.root();
    let directory = LockDirectory::open_or_create(&root, &fixture.claim.name).unwrap();
    let record = fixture.record(1);
    let generation = Generation(1);
    directory.link(&record).await.unwrap();
    let OpenRecord { file, .. } = directory.open(generation).await.unwrap().unwrap();
    assert!(directory.is_same_file(generation, &file).await.unwrap());
    // No other file can have the same inode number while this one is open.
    for _ in 0..20 {
        directory.remove(generation).await;
        assert!(!directory.is_same_file(generation, &file).await.unwrap());
        directory.link(&record).await.unwrap();
        assert!(!directory.is_same_file(generation, &file).await.unwrap());
    }
}

#[tokio::test]
async fn only_its_owner_frees_a_record_and_only_once() {
    let fixture = Fixture::new();
    let root = fixture.root();
    let directory = LockDirectory::open_or_create(&root, &fixture.claim.name).unwrap();
    directory.link(&fixture.record(1)).await.unwrap();
    assert!(!directory.mark_free(Generation(1), OwnerId::random()).await.unwrap());
    assert!(directory.mark_free(Generation(1), fixture.claim.owner).await.unwrap());
    assert!(!directory.mark_free(Generation(1), fixture.claim.owner).await.unwrap());
    assert!(!directory.mark_free(Generation(2), fixture.claim.owner).await.unwrap());
}

#[tokio::test]
async fn nothing_is_done_in_a_directory_that_was_removed() {
    let fixture = Fixture::new();
    let root = fixture.root();
    let directory = LockDirectory::open_or_create(&root, &fixture.claim.name).unwrap();
    std::fs::remove_dir(fixture.config.directory().join("a")).unwrap();
    assert!(directory.link(&fixture.record(1)).await.is_err());
}
