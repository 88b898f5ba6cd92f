use std::ffi::OsString;
use std::path::{Path, PathBuf};
use std::time::Duration;

use crate::{Port, Probe, Program};

/// The command, files and readiness check of a server.
///
/// The server runs in a temporary directory that initially contains only the setup's files. Use relative paths for data
/// that the server should store there.
#[derive(Clone, Debug)]
pub struct Setup {
    pub(crate) program: Program,
    pub(crate) ports: Vec<Port>,
    pub(crate) args: Vec<OsString>,
    pub(crate) env: Vec<(OsString, OsString)>,
    pub(crate) files: Vec<(PathBuf, String)>,
    /// Whether a restart that keeps the data also keeps the server's changes to `files`.
    pub(crate) keeps_files: bool,
    pub(crate) probe: Option<Probe>,
    pub(crate) startup_timeout: Duration,
    /// A shell script that prepares the directory, and then executes the program. The script receives the program's
    /// path as `$0`, followed by the program's arguments.
    pub(crate) launcher: Option<String>,
    /// Whether the server's child processes are stopped and killed with it.
    pub(crate) has_workers: bool,
    /// Removes what a killed server leaves outside its directory. It receives the path of that directory.
    pub(crate) cleanup: Option<fn(&Path)>,
}

impl Setup {
    /// Creates the setup for a server that accepts clients on `port`.
    ///
    /// The server is ready once the program itself, not one of its child processes, listens on that port. See also
    /// [`with_probe`](Self::with_probe).
    ///
    /// The startup timeout is 60 s, which leaves ample margin on a busy machine. Change it with
    /// [`with_patience`](Self::with_patience).
    pub fn new(program: Program, port: Port) -> Self {
        Self {
            program,
            ports: vec![port],
            args: Vec::new(),
            env: Vec::new(),
            files: Vec::new(),
            keeps_files: false,
            probe: None,
            startup_timeout: Duration::from_secs(60),
            launcher: None,
            has_workers: false,
            cleanup: None,
        }
    }

    /// Appends command-line arguments.
    #[must_use]
    pub fn with_args<A: Into<OsString>>(mut self, args: impl IntoIterator<Item = A>) -> Self {
        self.args.extend(args.into_iter().map(Into::into));
        self
    }

    /// Sets an environment variable. The server inherits all others from the current process.
    #[must_use]
    pub fn with_env(mut self, name: impl Into<OsString>, value: impl Into<OsString>) -> Self {
        self.env.push((name.into(), value.into()));
        self
    }

    /// Adds a file, such as a configuration file, that is written to the server's directory before each start.
    ///
    /// Parent directories are created as needed. Calling this again with the same path appends to the content.
    #[must_use]
    pub fn with_file(mut self, path: impl Into<PathBuf>, content: impl Into<String>) -> Self {
        let path = path.into();
        let content = content.into();
        match self.files.iter_mut().find(|(existing_path, _)| *existing_path == path) {
            Some((_, existing_content)) => existing_content.push_str(&content),
            None => self.files.push((path, content)),
        }
        self
    }

    /// Makes a restart with `Data::Kept` preserve the server's changes to the [files](Self::with_file). By default,
    /// every restart overwrites those files.
    #[must_use]
    pub fn with_persistent_files(mut self) -> Self {
        self.keeps_files = true;
        self
    }

    /// Adds another port that the server may listen on, such as a peer port. It stays reserved for the lifetime of the
    /// server.
    #[must_use]
    pub fn with_port(mut self, port: Port) -> Self {
        self.ports.push(port);
        self
    }

    /// Requires `probe` to succeed before the server is considered ready.
    #[must_use]
    pub fn with_probe(mut self, probe: Probe) -> Self {
        self.probe = Some(probe);
        self
    }

    /// Sets the startup timeout: how long to wait for the server to become ready.
    #[must_use]
    pub fn with_patience(mut self, patience: Duration) -> Self {
        self.startup_timeout = patience;
        self
    }
}
