use std::fs::{self, File};
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::process::Command;

use tempfile::TempDir;

use crate::{Server, Setup};

/// Whether `clock.c` also intercepts the calls of Go programs.
const SUPPORTS_GO: bool = cfg!(all(target_arch = "x86_64", target_env = "gnu"));

/// Adjustable wall clocks, one per server, that can be changed while the servers run. Requires a C compiler (`cc`).
///
/// The servers preload a library, so they have to be linked dynamically. Go programs are supported only on x86-64.
#[derive(Debug)]
#[non_exhaustive]
pub struct WallClocks(TempDir);

impl WallClocks {
    /// Creates `clocks` clocks, numbered from 0.
    ///
    /// # Errors
    ///
    /// Fails if the library that the servers preload cannot be compiled.
    pub fn new(clocks: usize) -> io::Result<Self> {
        let directory = TempDir::new()?;
        for number in 0..clocks {
            fs::write(directory.path().join(number.to_string()), 0_i64.to_ne_bytes())?;
        }
        let source = directory.path().join("clock.c");
        let library = directory.path().join("clock.so");
        fs::write(&source, include_str!("clock.c"))?;
        // Resolving a symbol lazily needs more stack than Go provides.
        let flags = ["-shared", "-fPIC", "-O1", "-Wl,-z,now", "-o"];
        let compiled = Command::new("cc").args(flags).arg(library).arg(source).status()?;
        if !compiled.success() {
            return Err(io::Error::other(format!("cc failed to compile clock.c: {compiled}")));
        }
        Ok(Self(directory))
    }

    /// Configures a server to use clock `number`, which shows the real time until an offset is set.
    pub fn for_server(&self, mut setup: Setup, number: usize) -> Setup {
        for (name, value) in self.variables(number) {
            setup = setup.with_env(name, value);
        }
        setup
    }

    /// Returns the environment variables that make a process use clock `number`. This is for processes that are not
    /// started from a `Setup`.
    pub fn variables(&self, number: usize) -> [(&'static str, PathBuf); 2] {
        [("LD_PRELOAD", self.0.path().join("clock.so")), ("LOCK_LAB_CLOCK", self.path(number))]
    }

    /// Sets how many seconds a clock is ahead of the real time.
    ///
    /// # Errors
    ///
    /// Fails if there is no such clock.
    pub fn set_offset(&self, number: usize, seconds: i64) -> io::Result<()> {
        // Overwrite the file without truncating it, because the server has mapped it into memory.
        File::options().write(true).open(self.path(number))?.write_all(&seconds.to_ne_bytes())?;
        Ok(())
    }

    /// Returns whether `server` is running without clock `number`, so that an offset would have no effect on it. That
    /// is so if it was not configured [with that clock](Self::for_server), or if it cannot use the library.
    pub fn is_ignored_by(&self, server: &Server, number: usize) -> bool {
        let process = PathBuf::from(format!("/proc/{}", server.process_id()));
        let mappings = fs::read_to_string(process.join("maps")).unwrap_or_default();
        if mappings.is_empty() {
            // The server has exited.
            return false;
        }
        let Ok(clock) = self.path(number).canonicalize() else { return true };
        let is_loaded = mappings.lines().any(|line| line.ends_with(&*clock.to_string_lossy()));
        !is_loaded || (!SUPPORTS_GO && is_go_program(&process.join("exe")))
    }

    fn path(&self, number: usize) -> PathBuf {
        self.0.path().join(number.to_string())
    }
}

fn is_go_program(path: &Path) -> bool {
    /// The start of the build information that Go's linker adds to every program.
    const MAGIC: &[u8] = b"\xff Go buildinf:";
    fs::read(path).is_ok_and(|program| program.windows(MAGIC.len()).any(|bytes| bytes == MAGIC))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{ETCD, REDIS};

    #[test]
    fn a_go_program_is_recognized() {
        assert_eq!([ETCD, REDIS].map(|program| is_go_program(&program.find().unwrap())), [true, false]);
    }
}
