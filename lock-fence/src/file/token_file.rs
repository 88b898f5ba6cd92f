//! The record of a fenced file.
//!
//! `PATH.token` contains only the highest token. That is enough for a program that uses neither shared locks nor
//! semaphores. Readers and the holders of permits also store the full [`Record`] in `PATH.token.all`.
//!
//! The writer token in `PATH.token.all` is valid only while both files have the same highest token. If they differ, the
//! token in `PATH.token` is assumed to be a writer's. So after a crash between the updates of the two files, the fence
//! may reject current readers, but it never admits a stale one.
use std::fs::{File, TryLockError};
use std::io::{self, Read, Seek, Write};
use std::path::{Path, PathBuf};

use super::disk::{failed, if_exists, replace, sync_directory_of, with_suffix};
use crate::error::{Error, Result};
use crate::holder::Holder;
use crate::record::{Record, padded};

/// The most that is read from a token file. It is enough for a record with the 256 slots of the largest semaphore.
const MAX_BYTES: u64 = 8192;

/// The open file `PATH.token`, with its OS lock held. The file is updated in place instead of being replaced, because
/// the lock belongs to the inode.
pub(super) struct TokenFile {
    file: File,
    path: PathBuf,
}

impl TokenFile {
    /// Opens and locks the token file of `fenced`. Returns `None` if another operation holds the lock.
    pub(super) fn try_lock(fenced: &Path) -> Result<Option<Self>> {
        let path = with_suffix(fenced, ".token");
        let file = File::options().read(true).write(true).create(true).truncate(false).open(&path);
        let file = file.map_err(failed(&path))?;
        match file.try_lock() {
            Ok(()) => Ok(Some(Self { file, path })),
            Err(TryLockError::WouldBlock) => Ok(None),
            Err(TryLockError::Error(error)) => Err(failed(&path)(error)),
        }
    }

    /// Checks the holder's token, and records it.
    pub(super) fn admit(&mut self, holder: Holder) -> Result<()> {
        let all_path = with_suffix(&self.path, ".all");
        let token = read(&self.file, &self.path)?.token;
        let mut old = match if_exists(File::open(&all_path)).map_err(failed(&all_path))? {
            Some(all_file) => read(&all_file, &all_path)?,
            None => Record::default(),
        };
        if old.token != token {
            old.token = token;
            old.written = token;
        }

        let new = old.admit(holder)?;
        if new != old && (holder.is_reader || holder.slot.is_some()) {
            let temporary = with_suffix(&self.path, ".new");
            replace(&all_path, new.to_string().as_bytes(), &temporary).map_err(failed(&all_path))?;
        }
        if new.token != token {
            self.overwrite(&padded(new.token)).map_err(failed(&self.path))?;
        }
        Ok(())
    }

    fn overwrite(&mut self, token: &str) -> io::Result<()> {
        self.file.rewind()?;
        self.file.write_all(token.as_bytes())?;
        self.sync()
    }

    /// Makes the record durable. This is needed even if the record is unchanged, because the attempt that wrote it may
    /// have been interrupted before its own sync.
    pub(super) fn sync(&self) -> io::Result<()> {
        self.file.sync_data()?;
        sync_directory_of(&self.path)
    }
}

impl Drop for TokenFile {
    fn drop(&mut self) {
        // Unlock explicitly: closing the file does not release the lock while a forked child has a copy of the
        // descriptor.
        let _ = self.file.unlock();
    }
}

fn read(file: &File, path: &Path) -> Result<Record> {
    let mut text = Vec::new();
    file.take(MAX_BYTES).read_to_end(&mut text).map_err(failed(path))?;
    match text.trim_ascii_end() {
        b"" => Ok(Record::default()),
        text => Record::parse(text).ok_or_else(|| Error::not_a_token(path.display())),
    }
}
