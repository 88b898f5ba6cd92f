//! The manual's store with one flaw.
use std::collections::HashMap;
use std::net::{SocketAddr, TcpStream};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures_util::stream::BoxStream;
use lock_core::{ErrorKind, LockName, Notice, Result, Watching, async_trait};
use lock_pgtable::PgTable;
use lock_record::{Key, Kind, Properties, Record, ServerTime, Snapshot, Store, Stored, TokenSource};
use sqlx::postgres::PgListener;
use tokio::time::Instant;

use crate::flaw::Flaw;
use crate::watch::{until_disconnected, watch};

const CACHE_TIME: Duration = Duration::from_millis(50);

/// For each version, the number of writes since its record's creation. All clients share it.
pub(crate) type Generations = Arc<Mutex<HashMap<String, u64>>>;

#[derive(Debug)]
pub(crate) struct FlawedStore {
    address: SocketAddr,
    table: Arc<PgTable>,
    flaw: Flaw,
    generations: Generations,
    cache: Mutex<HashMap<Key, (Instant, Snapshot<String>)>>,
    /// The key of a read that has not returned.
    outstanding: Mutex<Option<Key>>,
    connection: Arc<tokio::sync::Mutex<()>>,
}

impl FlawedStore {
    pub(crate) fn new(address: SocketAddr, database: &str, flaw: Flaw, generations: Generations) -> Self {
        let url = format!("pgtable://{address}/{database}");
        Self {
            address,
            table: Arc::new(PgTable::from_url(&url.parse().unwrap()).unwrap()),
            flaw,
            generations,
            cache: Mutex::default(),
            outstanding: Mutex::default(),
            connection: Arc::default(),
        }
    }

    fn stored_key(&self, key: &Key) -> Key {
        let name = key.name.as_str();
        match self.flaw {
            Flaw::CaseInsensitiveKeys => key.kind.key(&LockName::new(name.to_lowercase()).unwrap()),
            Flaw::TruncatedKeys => key.kind.key(&LockName::new(name.get(..255).unwrap_or(name)).unwrap()),
            Flaw::KindIgnored => Kind::Lock.key(&key.name),
            _ => key.clone(),
        }
    }

    fn generation(&self, version: Option<&String>) -> u64 {
        version.and_then(|version| self.generations.lock().unwrap().get(version).copied()).unwrap_or(0)
    }

    async fn current_version(&self, key: &Key) -> Result<Option<String>> {
        Ok(self.table.read(key).await?.stored.map(|stored| stored.version))
    }

    async fn cached_read(&self, key: &Key) -> Result<Snapshot<String>> {
        let cached = self.cache.lock().unwrap().get(key).cloned();
        if let Some((read_at, snapshot)) = cached
            && read_at.elapsed() < CACHE_TIME
        {
            return Ok(snapshot);
        }
        let snapshot = self.table.read(key).await?;
        self.cache.lock().unwrap().insert(key.clone(), (Instant::now(), snapshot.clone()));
        Ok(snapshot)
    }

    async fn desynchronized_read(&self, key: &Key) -> Result<Snapshot<String>> {
        let dropped = self.outstanding.lock().unwrap().replace(key.clone());
        let result = self.table.read(dropped.as_ref().unwrap_or(key)).await;
        self.outstanding.lock().unwrap().take();
        result
    }

    async fn queued_read(&self, key: &Key) -> Result<Snapshot<String>> {
        let connection = Arc::clone(&self.connection).lock_owned().await;
        let table = Arc::clone(&self.table);
        let key = key.clone();
        // The task keeps the connection until the read returns, even if the caller drops the call.
        let read = tokio::spawn(async move {
            let result = table.read(&key).await;
            drop(connection);
            result
        });
        read.await.unwrap()
    }

    async fn overwrite(&self, key: &Key, record: &Record) -> Result<Option<Stored<String>>> {
        loop {
            if let Some(stored) = self.table.write(key, self.current_version(key).await?.as_ref(), record).await? {
                return Ok(Some(stored));
            }
        }
    }

    async fn write_unnumbered(
        &self,
        key: &Key,
        previous: Option<&String>,
        record: &Record,
    ) -> Result<Option<Stored<String>>> {
        match (self.flaw, previous) {
            (Flaw::CreationOverwrites, None) | (Flaw::VersionIgnoresNonce, Some(_)) => {
                self.overwrite(key, record).await
            }
            (Flaw::CheckThenCreate, None) | (Flaw::CheckThenReplace, Some(_)) => {
                let matches = self.current_version(key).await?.as_ref() == previous;
                if matches { self.overwrite(key, record).await } else { Ok(None) }
            }
            (Flaw::VersionsRestart, Some(_)) => {
                let current = self.current_version(key).await?;
                let matches = self.generation(current.as_ref()) == self.generation(previous);
                if matches { self.table.write(key, current.as_ref(), record).await } else { Ok(None) }
            }
            (Flaw::OutageIsConflict, _) => Ok(self.table.write(key, previous, record).await.ok().flatten()),
            (Flaw::ResendsWrites, _) => match self.table.write(key, previous, record).await {
                Err(_) if TcpStream::connect(self.address).is_ok() => self.table.write(key, previous, record).await,
                result => result,
            },
            (Flaw::ClientClockInCreation, None) => {
                Ok(self.table.write(key, previous, record).await?.map(|stored| stored.with_time(client_time())))
            }
            _ => self.table.write(key, previous, record).await,
        }
    }

    fn numbered(&self, stored: Stored<String>) -> Stored<String> {
        let revision = self.generation(Some(&stored.version));
        stored.with_revision(if self.flaw == Flaw::RevisionsRestart { Some(revision) } else { None })
    }
}

#[expect(clippy::disallowed_methods, reason = "the suite can shift `Clock::wall`, but not this clock")]
fn client_time() -> ServerTime {
    std::time::SystemTime::now().into()
}

#[async_trait]
impl Store for FlawedStore {
    type Version = String;

    fn properties(&self) -> Properties {
        let mut properties = self.table.properties();
        properties.notice = Notice::Push;
        if self.flaw == Flaw::RevisionsRestart {
            properties.tokens = TokenSource::Revision;
        }
        properties
    }

    async fn read(&self, key: &Key) -> Result<Snapshot<String>> {
        let key = &self.stored_key(key);
        let started = client_time();
        let result = match self.flaw {
            Flaw::ReadCache => self.cached_read(key).await,
            Flaw::KeepsDroppedResponse => self.desynchronized_read(key).await,
            Flaw::WaitsForDeadConnection => self.queued_read(key).await,
            _ => self.table.read(key).await,
        };
        let snapshot = match (self.flaw, result.as_ref().map_err(|error| error.kind())) {
            (Flaw::DenialIsMissing, Err(ErrorKind::Denied)) | (Flaw::OutageIsMissing, Err(ErrorKind::Unavailable)) => {
                Snapshot::new(started, None)
            }
            _ => result?,
        };
        let now = match self.flaw {
            Flaw::ClientClock => client_time(),
            Flaw::ClientClockBeforeRequest => started,
            Flaw::ClientClockIfMissing if snapshot.stored.is_none() => started,
            Flaw::UndeclaredRounding => ServerTime::from_micros(snapshot.now.as_micros() / 1_000_000 * 1_000_000),
            _ => snapshot.now,
        };
        Ok(Snapshot::new(now, snapshot.stored.map(|stored| self.numbered(stored))))
    }

    async fn write(&self, key: &Key, previous: Option<&String>, record: &Record) -> Result<Option<Stored<String>>> {
        self.cache.lock().unwrap().remove(key);
        let generation = self.generation(previous) + 1;
        self.generations.lock().unwrap().insert(record.nonce.clone(), generation);
        Ok(self.write_unnumbered(&self.stored_key(key), previous, record).await?.map(|stored| self.numbered(stored)))
    }

    async fn list(&self, kind: Kind, prefix: &str) -> Result<(ServerTime, Vec<Stored<String>>)> {
        let prefix = if self.flaw == Flaw::PrefixIsAPattern { &prefix.replace('\\', "") } else { prefix };
        let (mut now, mut records) = match self.table.list(kind, prefix).await {
            Err(_) if self.flaw == Flaw::OutageIsEmptyListing => (client_time(), Vec::new()),
            result => result?,
        };
        match self.flaw {
            Flaw::ClientClockInListing => now = client_time(),
            Flaw::ListsOnlyHeldLocks => records.retain(|it| it.record.as_ref().is_ok_and(|it| !it.holders.is_empty())),
            Flaw::FirstPageOnly => records.truncate(1000),
            Flaw::ListsBothKinds if kind == Kind::Lock => {
                let (_, watermarks) = self.table.list(Kind::Watermark, prefix).await?;
                records.extend(watermarks);
            }
            _ => {}
        }
        Ok((now, records))
    }

    async fn delete(&self, key: &Key, version: &String) -> Result<()> {
        let key = &self.stored_key(key);
        let is_unconditional = match self.flaw {
            Flaw::DeleteIgnoresVersion => true,
            Flaw::CheckThenDelete => self.current_version(key).await?.as_ref() == Some(version),
            _ => false,
        };
        if !is_unconditional {
            return self.table.delete(key, version).await;
        }
        while let Some(current) = self.current_version(key).await? {
            self.table.delete(key, &current).await?;
        }
        Ok(())
    }

    async fn watch(&self, key: &Key, _: Watching) -> Option<BoxStream<'static, Stored<String>>> {
        let states = watch(Arc::clone(&self.table), self.stored_key(key), self.flaw);
        if self.flaw != Flaw::WatchStallsAfterAnError {
            return Some(states);
        }
        let listener = PgListener::connect(&format!("postgres://postgres@{}/postgres", self.address)).await.ok()?;
        Some(until_disconnected(states, listener))
    }
}
