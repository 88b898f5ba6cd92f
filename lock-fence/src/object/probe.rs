//! Checks that an object store enforces conditional writes. lock-s3 uses it too.
use std::io::ErrorKind::{BrokenPipe, ConnectionReset};

use futures_util::future::join_all;
use lock_core::OwnerId;
use object_store::path::Path;
use object_store::{Error, Extensions, ObjectStore, PutMode, PutOptions, PutPayload, PutResult, Result};

use super::error::io_error_kind;

const WRITES_PER_ROUND: u8 = 3;

/// The most connections that MinIO closes in one round: one for each write that conflicts.
const MAX_CLOSED_CONNECTIONS: u8 = WRITES_PER_ROUND - 1;

/// A test of conditional writes on one new object. Each round sends two overlapping writes and then a third, all with
/// the same condition, and exactly one must succeed. The first round creates the object, and later rounds replace it.
#[derive(Debug)]
#[non_exhaustive]
pub struct Probe {
    /// The object, which the caller should delete afterwards.
    pub path: Path,
    /// The number of rounds.
    pub rounds: u8,
    /// The size of each overlapping write. It must be large enough that one upload is still running when the server
    /// begins to process the other.
    pub overlap_bytes: usize,
    /// Passed to the HTTP client with each overlapping write.
    pub overlap_extensions: Extensions,
}

/// What a [`Probe`] has found out about a store.
#[derive(Debug)]
pub enum Verdict {
    /// Each round has accepted exactly one write.
    Passed {
        /// The object's ETag after the last round.
        e_tag: Option<String>,
    },
    /// The store has the fault that this text describes.
    Failed(&'static str),
}

impl Probe {
    /// The fault of a store that has accepted no write of a round.
    pub const REJECTS_ALL: &str = "rejects writes whose condition holds";

    /// Returns a probe whose object has a random name in `directory`. Its settings work with any HTTP client.
    pub fn new(directory: Path) -> Self {
        let path = directory.join(format!(".fence-probe-{}", OwnerId::random()));
        Self { path, rounds: 3, overlap_bytes: 1 << 20, overlap_extensions: Extensions::new() }
    }

    /// Runs all rounds.
    ///
    /// # Errors
    ///
    /// Returns the error of a failed request. A conflict is not an error.
    pub async fn run(&self, store: &dyn ObjectStore) -> Result<Verdict> {
        let mut version = None;
        for round in 0..self.rounds {
            let mode = version.map_or(PutMode::Create, PutMode::Update);
            let accepted = self.run_round(store, round, mode).await?;
            match accepted.only_write() {
                Ok(write) => version = Some(write.clone().into()),
                Err(fault) => return Ok(Verdict::Failed(fault)),
            }
        }
        Ok(Verdict::Passed { e_tag: version.and_then(|version| version.e_tag) })
    }

    async fn run_round(&self, store: &dyn ObjectStore, round: u8, mode: PutMode) -> Result<AcceptedWrites> {
        let write = |number: u8, size: usize, extensions: Extensions| {
            // Each write has different content, because an ETag can be a hash of the content.
            let content = vec![round * WRITES_PER_ROUND + number; size];
            let options = PutOptions { mode: mode.clone(), extensions, ..PutOptions::default() };
            self.put(store, content.into(), options)
        };
        let first = write(0, self.overlap_bytes, self.overlap_extensions.clone());
        let second = write(1, self.overlap_bytes, self.overlap_extensions.clone());
        let overlapping = without_conflicts(join_all([first, second]).await)?;

        let later_bytes = 1;
        let third = write(2, later_bytes, Extensions::new()).await;
        let later = without_conflicts(vec![third])?;
        Ok(AcceptedWrites { overlapping, later })
    }

    /// Sends a write, and retries it if its connection turns out to be closed. MinIO closes a connection after a
    /// conflict without announcing that.
    async fn put(&self, store: &dyn ObjectStore, payload: PutPayload, options: PutOptions) -> Result<PutResult> {
        for _ in 0..MAX_CLOSED_CONNECTIONS {
            match store.put_opts(&self.path, payload.clone(), options.clone()).await {
                Err(error) if matches!(io_error_kind(&error), Some(BrokenPipe | ConnectionReset)) => {}
                result => return result,
            }
        }
        store.put_opts(&self.path, payload, options).await
    }
}

/// The writes of one round that the store has accepted.
struct AcceptedWrites {
    overlapping: Vec<PutResult>,
    later: Vec<PutResult>,
}

impl AcceptedWrites {
    /// Returns the accepted write if there is exactly one, and otherwise the store's fault.
    fn only_write(&self) -> Result<&PutResult, &'static str> {
        match (self.overlapping.as_slice(), self.later.as_slice()) {
            ([only], []) | ([], [only]) => Ok(only),
            ([], []) => Err(Probe::REJECTS_ALL),
            (_, []) => Err("accepts overlapping writes that have the same condition"),
            _ => Err("ignores the conditions of writes"),
        }
    }
}

fn without_conflicts(results: Vec<Result<PutResult>>) -> Result<Vec<PutResult>> {
    results.into_iter().filter(|result| !result.as_ref().is_err_and(is_conflict)).collect()
}

/// Returns whether the condition of a write has failed.
pub fn is_conflict(error: &Error) -> bool {
    matches!(error, Error::Precondition { .. } | Error::AlreadyExists { .. })
}
