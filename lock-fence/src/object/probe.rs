//! Checks that an object store enforces conditional writes. lock-s3 uses it too.
use std::io::ErrorKind::{BrokenPipe, ConnectionReset};

use futures_util::future::join_all;
use lock_core::OwnerId;
use object_store::path::Path;
use object_store::{Error, Extensions, ObjectStore, PutMode, PutOptions, PutPayload, PutResult, Result};

use super::error::io_error_kind;

/// Writes one new object. Each round sends two overlapping writes and then a third, all with the same condition, and
/// exactly one must succeed. The first round creates the object, and the others replace it.
#[derive(Debug)]
#[non_exhaustive]
pub struct Probe {
    /// The object, which the caller should delete afterwards.
    pub path: Path,
    /// The number of rounds.
    pub rounds: u8,
    /// The size of an overlapping write. Its upload has to last until the server has begun the other one.
    pub overlap_bytes: usize,
    /// Passed to the HTTP client with each overlapping write.
    pub overlap_extensions: Extensions,
}

impl Probe {
    /// The fault of a store that has accepted no write of a round.
    pub const REJECTS_ALL: &str = "rejects writes whose condition holds";

    /// Returns a probe for any HTTP client, with a random name in `directory`.
    pub fn new(directory: Path) -> Self {
        let path = directory.join(format!(".fence-probe-{}", OwnerId::random()));
        Self { path, rounds: 3, overlap_bytes: 1 << 20, overlap_extensions: Extensions::new() }
    }

    /// Returns the last ETag of the object, or what the store does wrong.
    ///
    /// # Errors
    ///
    /// That of a request, unless it is a conflict.
    pub async fn run(&self, store: &dyn ObjectStore) -> Result<Result<Option<String>, &'static str>> {
        let mut version = None;
        for round in 0..self.rounds {
            let mode = version.map_or(PutMode::Create, PutMode::Update);
            // Each write has other content, because an ETag can be a hash of it.
            let write = |number: u8, size: usize, extensions: Extensions| {
                let options = PutOptions { mode: mode.clone(), extensions, ..PutOptions::default() };
                self.put(store, vec![round * 3 + number; size].into(), options)
            };
            let race = [0, 1].map(|number| write(number, self.overlap_bytes, self.overlap_extensions.clone()));
            let overlapping = accepted(join_all(race).await)?;
            let later = accepted(vec![write(2, 1, Extensions::new()).await])?;
            version = match (&overlapping[..], &later[..]) {
                ([only], []) | ([], [only]) => Some(only.clone().into()),
                ([], []) => return Ok(Err(Self::REJECTS_ALL)),
                (_, []) => return Ok(Err("accepts overlapping writes that have the same condition")),
                _ => return Ok(Err("ignores the conditions of writes")),
            };
        }
        Ok(Ok(version.and_then(|version| version.e_tag)))
    }

    /// MinIO closes a connection after a conflict without announcing it, so the next write on it can fail. A round
    /// leaves up to two such connections.
    async fn put(&self, store: &dyn ObjectStore, payload: PutPayload, options: PutOptions) -> Result<PutResult> {
        for _ in 0..2 {
            match store.put_opts(&self.path, payload.clone(), options.clone()).await {
                Err(error) if matches!(io_error_kind(&error), Some(BrokenPipe | ConnectionReset)) => {}
                result => return result,
            }
        }
        store.put_opts(&self.path, payload, options).await
    }
}

fn accepted(results: Vec<Result<PutResult>>) -> Result<Vec<PutResult>> {
    results.into_iter().filter(|result| !result.as_ref().is_err_and(is_conflict)).collect()
}

/// Returns whether the condition of a write has failed.
pub fn is_conflict(error: &Error) -> bool {
    matches!(error, Error::Precondition { .. } | Error::AlreadyExists { .. })
}
