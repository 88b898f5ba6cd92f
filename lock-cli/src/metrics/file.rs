//! A file in the Prometheus text format, whose counters continue over many runs.
//!
//! If each run started at zero, a job that fails every time would show a constant 1, which no `increase()` detects.
use std::collections::HashMap;
use std::ffi::OsString;
use std::fs::{self, File};
use std::io::{self, Read, Write};
use std::path::{Path, PathBuf};

/// The size limit of the file, in MiB. It has room for the few thousand locks that one run can hold.
const MAX_MIB: usize = 64;

pub(super) struct MetricsFile {
    path: PathBuf,
    /// This run's metrics as of the last update. The totals in the file already include them.
    included: String,
}

impl MetricsFile {
    pub(super) fn new(path: &Path) -> Self {
        Self { path: path.to_owned(), included: String::new() }
    }

    pub(super) fn path(&self) -> &Path {
        &self.path
    }

    /// Replaces the file atomically. `current` has the metrics of this run.
    pub(super) fn update(&mut self, current: &str) -> io::Result<()> {
        if current.is_empty() {
            return Ok(());
        }
        let directory = match self.path.parent() {
            Some(parent) if parent != Path::new("") => parent,
            _ => Path::new("."),
        };
        // Lock the directory to serialize the updates of overlapping runs. The file itself cannot be locked, since each
        // update replaces it.
        let directory = File::open(directory)?;
        directory.lock()?;
        let merged = merge(&self.read()?, &self.included, current);
        self.replace(&merged)?;
        current.clone_into(&mut self.included);
        Ok(())
    }

    /// Returns the file's contents, or an empty string if it does not exist. Fails if lockctl did not write the file,
    /// so that a wrong path does not overwrite other data.
    fn read(&self) -> io::Result<String> {
        match fs::symlink_metadata(&self.path) {
            Ok(metadata) if metadata.is_file() => {}
            Ok(_) => return Err(io::Error::other("expected a regular file, not a link, directory or device")),
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(String::new()),
            Err(error) => return Err(error),
        }
        let mut bytes = Vec::new();
        File::open(&self.path)?.take((MAX_MIB << 20) as u64 + 1).read_to_end(&mut bytes)?;
        if bytes.len() > MAX_MIB << 20 {
            return Err(io::Error::other(format!("file too large: the limit is {MAX_MIB} MiB; use a dedicated file")));
        }
        let is_own = |line: &str| {
            ["lock_", "# HELP lock_", "# TYPE lock_"].iter().any(|start| line.starts_with(start)) || line.is_empty()
        };
        match String::from_utf8(bytes) {
            Ok(text) if text.lines().all(is_own) => Ok(text),
            _ => Err(io::Error::other("the file contains data other than lock metrics; use a dedicated file")),
        }
    }

    fn replace(&self, text: &str) -> io::Result<()> {
        // node_exporter ignores the temporary file, since it reads only names that end in `.prom`. A fixed name is safe
        // because the caller has locked the directory.
        let mut temporary = OsString::from(&self.path);
        temporary.push(".lockctl-tmp");
        let _ = fs::remove_file(&temporary);
        let written = File::create_new(&temporary).and_then(|mut file| {
            if let Ok(existing) = fs::metadata(&self.path) {
                file.set_permissions(existing.permissions())?;
            }
            file.write_all(text.as_bytes())?;
            fs::rename(&temporary, &self.path)
        });
        if written.is_err() {
            let _ = fs::remove_file(&temporary);
        }
        written
    }
}

/// Merges this run's metrics, `current`, with the file's contents, `stored`. `included` is the part of `stored` that
/// this run has contributed.
///
/// Each counter and histogram is the sum of this run's value and what other runs have added.
///
/// A gauge has this run's value if this run has acquired the lock or has raised that gauge. Otherwise it keeps the
/// stored value, so that a waiter does not reset the gauges of the holder.
fn merge(stored: &str, included: &str, current: &str) -> String {
    let stored = HashMap::<_, _>::from_iter(stored.lines().filter_map(sample));
    let included = HashMap::<_, _>::from_iter(included.lines().filter_map(sample));
    let has_acquired = current
        .lines()
        .filter_map(sample)
        .any(|(series, count)| series.contains("outcome=\"acquired\"") && count > 0.0);
    let mut is_gauge = false;
    let mut text = String::new();
    for line in current.lines() {
        if line.starts_with("# TYPE ") {
            is_gauge = line.ends_with(" gauge");
        }
        let Some((series, value)) = sample(line) else {
            text += &format!("{line}\n");
            continue;
        };
        let stored_value = stored.get(series).copied().unwrap_or(0.0);
        let included_value = included.get(series).copied().unwrap_or(0.0);
        let merged = if !is_gauge {
            value + (stored_value - included_value).max(0.0)
        } else if has_acquired || value != 0.0 || included_value != 0.0 {
            value
        } else {
            stored_value
        };
        text += &format!("{series} {merged}\n");
    }
    text
}

/// Splits a line into its series and its value. Returns `None` for a comment, or if there is no finite value.
fn sample(line: &str) -> Option<(&str, f64)> {
    if line.starts_with('#') {
        return None;
    }
    let (series, value) = line.rsplit_once(' ')?;
    let value: f64 = value.parse().ok()?;
    if value.is_finite() { Some((series, value)) } else { None }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn text(acquired: u32, contended: u32, held: u32) -> String {
        format!(
            "# TYPE lock_total counter\nlock_total{{lock=\"a b\",outcome=\"acquired\"}} {acquired}\n\
             lock_total{{outcome=\"contended\"}} {contended}\n\n# TYPE lock_held gauge\nlock_held {held}\n"
        )
    }

    #[test]
    fn overlapping_runs_add_their_counters_and_show_the_holders_gauges() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("job.prom");
        let mut runs: [_; 3] = std::array::from_fn(|_| MetricsFile::new(&path));
        let [killed_holder, waiter, next_holder] = [0, 1, 2];
        for (run, own, expected) in [
            (killed_holder, text(1, 0, 1), text(1, 0, 1)),
            (waiter, text(0, 1, 0), text(1, 1, 1)),
            (killed_holder, text(1, 0, 1), text(1, 1, 1)),
            (waiter, text(0, 2, 0), text(1, 2, 1)),
            (next_holder, text(1, 0, 0), text(2, 2, 0)),
        ] {
            runs[run].update(&own).unwrap();
            assert_eq!(fs::read_to_string(&path).unwrap(), expected);
        }
        fs::remove_file(&path).unwrap();
        runs[waiter].update(&text(0, 3, 0)).unwrap();
        assert_eq!(fs::read_to_string(&path).unwrap(), text(0, 3, 0));
    }
}
