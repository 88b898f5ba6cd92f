//! The fuzz target for the record that MySQL, Kubernetes and S3 store, and for the Lease that contains it.
use std::sync::Mutex;
use std::time::Duration;

use lock_core::internal::lock;
use lock_core::{Attempt, Backend, Claim, Mode, Result, async_trait};
use lock_kubernetes::fuzzing::parse_lease;
use lock_record::{Key, Kind, Properties, Record, RecordBackend, ServerTime, Snapshot, Store, Stored};

use crate::records::{check_holder, name};

/// The time of the store, which is close to the times in the seeds.
const NOW_MICROS: u64 = 1_700_000_000_000_000;

/// A store with one record, and a clock that stands still.
#[derive(Debug)]
struct OneRecord(Mutex<Record>);

#[async_trait]
impl Store for OneRecord {
    type Version = ();

    fn properties(&self) -> Properties {
        Properties::new("there is one client", Duration::from_micros(1))
    }

    async fn read(&self, key: &Key) -> Result<Snapshot<()>> {
        let (now, mut records) = self.list(key.kind, "").await?;
        Ok(Snapshot::new(now, records.pop()))
    }

    async fn write(&self, _: &Key, _: Option<&()>, record: &Record) -> Result<Option<Stored<()>>> {
        assert!(Record::decode(&record.encode()).is_ok(), "an invalid record is written: {record:?}");
        lock(&self.0).clone_from(record);
        Ok(Some(Stored::new((), Ok(record.clone()))))
    }

    async fn list(&self, _: Kind, _: &str) -> Result<(ServerTime, Vec<Stored<()>>)> {
        Ok((ServerTime::from_micros(NOW_MICROS), vec![Stored::new((), Ok(lock(&self.0).clone()))]))
    }
}

/// Parses `text` as a record and as a Lease, and calls the backend on the result.
pub(crate) fn check(text: &str) {
    if let Ok(record) = Record::decode(text) {
        assert_eq!(Record::decode(&record.encode()).as_ref(), Ok(&record));
        check_calls(&record);
    }
    if let Some(record) = parse_lease(text, &Kind::Lock.key(&name())) {
        check_calls(&record);
    }
}

/// A call may fail, but must not reuse a fencing token, or grant the lock beside a conflicting holder.
fn check_calls(record: &Record) {
    let mut runtime = tokio::runtime::Builder::new_current_thread();
    runtime.enable_time().start_paused(true).build().expect("a runtime").block_on(async {
        for mode in [Mode::Exclusive, Mode::Shared] {
            let backend = RecordBackend::<OneRecord>::new(OneRecord(Mutex::new(record.clone())));
            if let Ok(Some(holder)) = backend.inspect(&record.name).await {
                check_holder(&holder);
            }
            let mut claim = Claim::new(record.name.clone(), Duration::from_secs(10));
            claim.mode = mode;
            let attempt = match mode {
                Mode::Shared => backend.try_acquire_shared(&claim).await,
                _ => backend.try_acquire(&claim).await,
            };
            if let Ok(Attempt::Granted(grant)) = attempt {
                assert!(grant.token.as_u64() > record.highest, "{grant:?}");
                for holder in record.holders.iter().filter(|holder| holder.deadline.as_micros() > NOW_MICROS) {
                    assert!(holder.shared && mode == Mode::Shared, "{grant:?} conflicts with {holder:?}");
                    assert!(grant.token > holder.token, "{grant:?} is not newer than {holder:?}");
                }
                claim.token = Some(grant.token);
            }
            let _ = backend.release(&claim).await;
            let _ = backend.force_release(&record.name, None).await;
            backend.close().await;
        }
    });
}
