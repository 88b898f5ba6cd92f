use std::env;
use std::fs::{self, File};
use std::io::{self, Read, Seek, SeekFrom};
use std::path::{Path, PathBuf};

use rustix::fs::statvfs;
use tempfile::TempDir;

use crate::Said;

/// What happens to a server's directory on restart.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Data {
    /// All files are kept.
    Kept,
    /// The directory is cleared, and only the files from the [`Setup`](crate::Setup) are written again.
    Lost,
}

/// How much of a server's output an error shows.
const LINES: usize = 20;

/// How much of it is read for that.
const BYTES: u64 = 8 * 1024;

/// Files here are in memory. While something else keeps the disk busy, a server that writes there may give no answer
/// for seconds, and a test would blame the lock.
const MEMORY: &str = "/dev/shm";

/// How many bytes have to be free there: etcd takes 64 MB for each server, and many tests run at once.
const ROOM: u64 = 4 << 30;

/// Where a server runs: its directory, and beside it what it has written to its output.
#[derive(Debug)]
pub(crate) struct ServerDirectory(TempDir);

impl ServerDirectory {
    pub(crate) fn new() -> io::Result<Self> {
        let has_room = statvfs(MEMORY).is_ok_and(|memory| memory.f_bavail * memory.f_frsize >= ROOM);
        // A TMPDIR that somebody has set comes first.
        let place = if has_room && env::var_os("TMPDIR").is_none() { PathBuf::from(MEMORY) } else { env::temp_dir() };
        tempfile::Builder::new().prefix("lock-lab-").tempdir_in(place).map(Self)
    }

    /// The directory that the server runs in.
    pub(crate) fn path(&self) -> PathBuf {
        self.0.path().join("data")
    }

    /// Gets the directory ready for a start, and opens the file for the output.
    pub(crate) fn prepare(&self, data: Data, files: &[(PathBuf, String)]) -> io::Result<File> {
        let directory = self.path();
        if data == Data::Lost && directory.exists() {
            fs::remove_dir_all(&directory)?;
        }
        fs::create_dir_all(&directory)?;
        for (path, content) in files {
            let path = directory.join(path);
            path.parent().map_or(Ok(()), fs::create_dir_all)?;
            fs::write(path, content)?;
        }
        File::options().append(true).create(true).open(self.log())
    }

    /// All that the server has written.
    pub(crate) fn output(&self) -> io::Result<String> {
        fs::read(self.log()).map(|output| String::from_utf8_lossy(&output).into_owned())
    }

    /// The end of that, or nothing if it can't be read, since there is another error to report.
    pub(crate) fn said(&self) -> Said {
        let end = end_of(&self.log()).unwrap_or_default();
        let lines: Vec<_> = end.lines().map(str::to_owned).collect();
        Said(lines[lines.len().saturating_sub(LINES)..].to_vec())
    }

    fn log(&self) -> PathBuf {
        self.0.path().join("output")
    }
}

fn end_of(path: &Path) -> io::Result<String> {
    let mut file = File::open(path)?;
    let length = file.metadata()?.len();
    file.seek(SeekFrom::Start(length.saturating_sub(BYTES)))?;
    let mut end = Vec::new();
    file.read_to_end(&mut end)?;
    Ok(String::from_utf8_lossy(&end).into_owned())
}
