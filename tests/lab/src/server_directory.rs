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

/// How many of the last lines of a server's output an error shows.
const TAIL_LINES: usize = 20;

/// How many bytes are read from the end of the output to find those lines.
const TAIL_BYTES: u64 = 8 * 1024;

/// An in-memory file system, which is preferred for server directories. On a busy disk, a server can be unresponsive
/// for seconds, which makes tests fail spuriously.
const TMPFS: &str = "/dev/shm";

/// [`TMPFS`] is used only if it has this much free space. Each etcd server allocates 64 MB, and many tests run
/// concurrently.
const MIN_FREE_BYTES: u64 = 4 << 30;

/// A temporary directory that holds a server's working directory and its output file.
#[derive(Debug)]
pub(crate) struct ServerDirectory(TempDir);

impl ServerDirectory {
    pub(crate) fn new() -> io::Result<Self> {
        let has_space = statvfs(TMPFS).is_ok_and(|stats| stats.f_bavail * stats.f_frsize >= MIN_FREE_BYTES);
        // An explicit TMPDIR takes precedence.
        let parent = if has_space && env::var_os("TMPDIR").is_none() { PathBuf::from(TMPFS) } else { env::temp_dir() };
        tempfile::Builder::new().prefix("lock-lab-").tempdir_in(parent).map(Self)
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
            if let Some(parent) = path.parent() {
                fs::create_dir_all(parent)?;
            }
            fs::write(path, content)?;
        }
        File::options().append(true).create(true).open(self.output_path())
    }

    /// Returns everything that the server has written to stdout and stderr.
    pub(crate) fn output(&self) -> io::Result<String> {
        fs::read(self.output_path()).map(|output| String::from_utf8_lossy(&output).into_owned())
    }

    /// Returns the last lines of the output. A read error is ignored, because the caller is reporting another error.
    pub(crate) fn last_lines(&self) -> Said {
        let tail = read_tail(&self.output_path()).unwrap_or_default();
        let lines: Vec<_> = tail.lines().map(str::to_owned).collect();
        Said(lines[lines.len().saturating_sub(TAIL_LINES)..].to_vec())
    }

    fn output_path(&self) -> PathBuf {
        self.0.path().join("output")
    }
}

fn read_tail(path: &Path) -> io::Result<String> {
    let mut file = File::open(path)?;
    let length = file.metadata()?.len();
    file.seek(SeekFrom::Start(length.saturating_sub(TAIL_BYTES)))?;
    let mut tail = Vec::new();
    file.read_to_end(&mut tail)?;
    Ok(String::from_utf8_lossy(&tail).into_owned())
}
