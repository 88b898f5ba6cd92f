//! Stores each watermark as a directory. The files in that directory have numbers as names, and the highest number is
//! the watermark's value.
//!
//! A client adds a file before it removes lower ones, and never replaces a file. So the client needs neither a lock nor
//! permission to modify another user's file. Like the generations of a lock, the files are few enough to be listed by
//! one system call.
use std::path::PathBuf;

use lock_core::internal::{parse_watermark, read_text};
use lock_core::{Error, ErrorKind, LockName, Result};
use nix::dir::Dir;
use nix::errno::Errno;
use nix::sys::stat::Mode;
use nix::unistd::{UnlinkatFlags, unlinkat};

use super::directory_name::{DirectoryKind, directory_name};
use super::listing::list_consistently;
use super::root::{DIRECTORY_FLAGS, Root};
use super::temporaries::{Durability, Temporaries};
use crate::config::FileConfig;
use crate::error::io_error;
use crate::platform::sync_directory;

/// The directory that contains all watermarks. Its name cannot collide with a lock's directory, since those never begin
/// with a dot.
const WATERMARKS: &str = ".watermarks";

const DIGITS: usize = 16;

pub(crate) fn raise(config: &FileConfig, name: &LockName, to: u64) -> Result<u64> {
    // Raising a watermark to 0 only reads it.
    if to == 0 {
        let Some(root) = Root::open(config)? else { return Ok(0) };
        let Some(mut directory) = Directory::open(&root, &path_of(name))? else { return Ok(0) };
        return directory.highest(name);
    }

    let root = Root::open_or_create(config)?;
    let temporaries = Temporaries::open(&root)?;
    let parent = Directory::open_or_create(&root, &temporaries, WATERMARKS)?;
    let mut directory = Directory::open_or_create(&root, &temporaries, &path_of(name))?;
    if directory.highest(name)? < to {
        // Store the watermark's name in the file, because the path contains only a hash if the name is long.
        temporaries.link(&format!("{name}\n"), Durability::Synced, &directory.entries, &file_name(to))?;
    }
    let highest = directory.highest(name)?.max(to);

    // Sync all three directories even if this call has changed nothing. Another client may have created the file or one
    // of its directories without having synced it yet.
    directory.sync()?;
    parent.sync()?;
    root.sync()?;

    for lower in directory.files()?.iter().filter(|file| **file < file_name(highest)) {
        // In a shared directory, another user's file stays until that user raises the watermark.
        let _ = unlinkat(&directory.entries, lower.as_str(), UnlinkatFlags::NoRemoveDir);
    }
    Ok(highest)
}

pub(crate) fn clear(config: &FileConfig, name: &LockName) -> Result<()> {
    let Some(root) = Root::open(config)? else { return Ok(()) };
    let Some(mut directory) = Directory::open(&root, &path_of(name))? else { return Ok(()) };
    // Remove the files in ascending order, so that a failure leaves the value unchanged.
    for file in directory.files()? {
        match unlinkat(&directory.entries, file.as_str(), UnlinkatFlags::NoRemoveDir) {
            Ok(()) | Err(Errno::ENOENT) => {}
            Err(Errno::EPERM) if root.is_shared() => {
                let path = directory.path.join(file);
                let message = format!("{} belongs to another user; reset the watermark as root", path.display());
                return Err(Error::new(ErrorKind::Denied, message));
            }
            Err(errno) => return Err(io_error("remove", &directory.path.join(file), errno)),
        }
    }
    directory.sync()?;
    // Removing the directory fails if another client has just added a file, in which case the directory has to stay.
    let _ = unlinkat(&root, path_of(name).as_str(), UnlinkatFlags::RemoveDir);
    Ok(())
}

pub(crate) fn list(config: &FileConfig) -> Result<Vec<LockName>> {
    let Some(root) = Root::open(config)? else { return Ok(Vec::new()) };
    let Some(mut parent) = Directory::open(&root, WATERMARKS)? else { return Ok(Vec::new()) };
    let mut names = Vec::new();
    for entry in parent.entry_names()? {
        match DirectoryKind::from_directory(entry.as_bytes()) {
            DirectoryKind::Lock(name) => names.push(name),
            DirectoryKind::Hashed(hashed) => {
                if let Some(mut directory) = Directory::open(&root, &format!("{WATERMARKS}/{hashed}"))? {
                    names.extend(directory.stored_name()?);
                }
            }
            DirectoryKind::Foreign => {}
        }
    }
    Ok(names)
}

fn path_of(name: &LockName) -> String {
    format!("{WATERMARKS}/{}", directory_name(name))
}

fn file_name(value: u64) -> String {
    format!("{value:0DIGITS$}")
}

struct Directory {
    entries: Dir,
    path: PathBuf,
}

impl Directory {
    fn open(root: &Root<'_>, relative: &str) -> Result<Option<Self>> {
        let path = root.path().join(relative);
        match Dir::openat(root, relative, DIRECTORY_FLAGS, Mode::empty()) {
            Ok(entries) => Ok(Some(Self { entries, path })),
            Err(Errno::ENOENT) => Ok(None),
            Err(errno) => Err(io_error("open", &path, errno)),
        }
    }

    fn open_or_create(root: &Root<'_>, temporaries: &Temporaries<'_>, relative: &str) -> Result<Self> {
        if let Some(directory) = Self::open(root, relative)? {
            return Ok(directory);
        }
        temporaries.create_directory(relative)?;
        Self::open(root, relative)?.ok_or_else(|| io_error("open", &root.path().join(relative), Errno::ENOENT))
    }

    fn entry_names(&mut self) -> Result<Vec<String>> {
        let names = self.entries.iter().map(|entry| Ok(entry?.file_name().to_string_lossy().into_owned()));
        names.collect::<nix::Result<_>>().map_err(|errno| io_error("list", &self.path, errno))
    }

    /// Returns the names of the files that stand for a value, in ascending order.
    fn files(&mut self) -> Result<Vec<String>> {
        let mut files = list_consistently(|| self.entry_names())?;
        files.retain(|file| file.len() == DIGITS && file.bytes().all(|byte| byte.is_ascii_digit()));
        files.sort_unstable();
        Ok(files)
    }

    /// Reads the watermark's name from its highest file.
    fn stored_name(&mut self) -> Result<Option<LockName>> {
        while let Some(file) = self.files()?.pop() {
            let path = self.path.join(&file);
            match read_text(&path) {
                Ok(text) => return Ok(LockName::new(text.trim_end_matches('\n')).ok()),
                // The file was removed after the listing, because another client has raised the watermark. List the
                // files again.
                Err(_) if !self.files()?.contains(&file) => {}
                Err(error) => return Err(Error::new(ErrorKind::Denied, format!("{}: {error}", path.display()))),
            }
        }
        Ok(None)
    }

    fn highest(&mut self, name: &LockName) -> Result<u64> {
        match self.files()?.last() {
            Some(file) => parse_watermark(name, file.as_bytes()),
            None => Ok(0),
        }
    }

    fn sync(&self) -> Result<()> {
        sync_directory(&self.entries).map_err(|errno| io_error("sync", &self.path, errno))
    }
}
