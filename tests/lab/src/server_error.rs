use std::fmt;
use std::io;
use std::process::ExitStatus;
use std::time::Duration;

/// An error from starting or controlling a [`Server`](crate::Server).
#[derive(thiserror::Error)]
pub enum ServerError {
    /// A program is not installed.
    #[error("{program} is not installed; {} {package}", install_hint(package))]
    Missing {
        /// The name of the missing program.
        program: &'static str,
        /// The Debian package that provides it.
        package: &'static str,
    },
    /// Another process is listening on one of the server's ports.
    #[error("{program} cannot listen on 127.0.0.1:{port}: another process is using the port")]
    PortTaken {
        /// The name of the server program.
        program: &'static str,
        /// The port number.
        port: u16,
    },
    /// The server exited before it was ready.
    #[error("{program} exited before it was ready ({status}){said}")]
    Ended {
        /// The name of the server program.
        program: &'static str,
        /// The exit status.
        status: ExitStatus,
        /// The last lines of the server's output.
        said: Said,
    },
    /// The server did not become ready within its startup timeout.
    #[error("{program} was not ready after {patience:?}: it {} port {port}{said}", if *listens {
        "does not respond as expected on"
    } else {
        "does not listen on"
    })]
    NotReady {
        /// The name of the server program.
        program: &'static str,
        /// The server's client port.
        port: u16,
        /// Whether the server is listening on that port.
        listens: bool,
        /// The startup timeout.
        patience: Duration,
        /// The last lines of the server's output.
        said: Said,
    },
    /// The operation requires a running server, but the server was killed or has exited.
    #[error("{program} is not running; start it again with Server::restart")]
    NotRunning {
        /// The name of the server program.
        program: &'static str,
    },
    /// A system call failed.
    #[error("cannot {task} {program}: {source}")]
    System {
        /// The name of the server program.
        program: &'static str,
        /// The operation that failed.
        task: &'static str,
        /// The underlying OS error.
        source: io::Error,
    },
}

/// Returns the installation instructions that precede the package's name in a message.
fn install_hint(package: &str) -> &'static str {
    let is_from_conda = ["kubernetes", "minio", "seaweedfs"].iter().any(|name| package.starts_with(name));
    if is_from_conda {
        "install micromamba and run .ci/run, which installs conda-forge's"
    } else {
        "on Debian run as root: apt-get install"
    }
}

/// Formats the error like `Display`, so that the server's output is readable when a test calls `unwrap`.
impl fmt::Debug for ServerError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

/// The last lines of a server's output, up to 20. An error message includes them, to help diagnose a failed test.
#[derive(Debug)]
pub struct Said(pub(crate) Vec<String>);

impl fmt::Display for Said {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.0.is_empty() {
            return f.write_str("; no output");
        }
        f.write_str("; last output:")?;
        self.0.iter().try_for_each(|line| write!(f, "\n  {line}"))
    }
}
