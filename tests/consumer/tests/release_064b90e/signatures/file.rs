//! lock-file.
use std::fmt::Debug;
use std::io;
use std::os::fd::OwnedFd;
use std::path::{Path, PathBuf};

use lock_core::{Backend, Clock, LockUrl, Result};
use lock_file::{FileBackend, FileConfig};
use static_assertions::assert_impl_all;

assert_impl_all!(FileBackend: Backend, Debug, Send, Sync, Unpin);
const _: fn(FileConfig) -> FileBackend = FileBackend::new;

assert_impl_all!(FileConfig: Clone, Debug, Send, Sync, Unpin);

fn file_config_new(directory: impl AsRef<Path>) -> FileConfig {
    FileConfig::new(directory)
}

const _: fn(FileConfig, bool) -> FileConfig = FileConfig::with_shared;
const _: fn(FileConfig, bool) -> FileConfig = FileConfig::with_calls_in_place;
const _: fn(FileConfig, Clock) -> FileConfig = FileConfig::with_clock;
const _: fn(&LockUrl) -> Result<FileConfig> = FileConfig::from_url;
const _: fn() -> Result<PathBuf> = FileConfig::default_directory;
const _: fn(&FileConfig) -> &Path = FileConfig::directory;
const _: fn() -> io::Result<Vec<OwnedFd>> = lock_file::life_files;
