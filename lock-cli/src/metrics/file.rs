//! A file in the Prometheus text format, whose counters continue over many runs.
//!
//! If each run started at zero, a job that fails every time would show a constant 1, which no `increase()` detects.
use std::collections::HashMap;
use std::ffi::OsString;
use std::fs::{self, File};
use std::io::{self, Read, Write};
use std::path::{Path, PathBuf};

/// Far more than the metrics of one lock need.
const SIZE_LIMIT: u64 = 1 << 20;

pub(super) struct MetricsFile {
    path: PathBuf,
    /// This run's metrics at the last update, which the file already includes.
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
        // This serializes overlapping runs of a job. The file itself cannot be locked, since it is replaced.
        let directory = File::open(directory)?;
        directory.lock()?;
        let merged = merge(&self.read()?, &self.included, current);
        self.replace(&merged)?;
        current.clone_into(&mut self.included);
        Ok(())
    }

    /// Returns an error for a file that lockctl has not written, so that a wrong path destroys nothing.
    fn read(&self) -> io::Result<String> {
        match fs::symlink_metadata(&self.path) {
            Ok(metadata) if metadata.is_file() => {}
            Ok(_) => return Err(io::Error::other("expected a regular file, not a link, directory or device")),
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(String::new()),
            Err(error) => return Err(error),
        }
        let mut bytes = Vec::new();
        File::open(&self.path)?.take(SIZE_LIMIT).read_to_end(&mut bytes)?;
        let is_own = |line: &str| {
            ["lock_", "# HELP lock_", "# TYPE lock_"].iter().any(|start| line.starts_with(start)) || line.is_empty()
        };
        match String::from_utf8(bytes) {
            Ok(text) if text.lines().all(is_own) => Ok(text),
            _ => Err(io::Error::other("the file contains data other than lock metrics; use a dedicated file")),
        }
    }

    fn replace(&self, text: &str) -> io::Result<()> {
        // node_exporter reads only names that end in `.prom`. The directory's lock makes a fixed name safe.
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

/// Returns `current`, with each counter and histogram increased by what other runs have added to `stored`. Until this
/// run has acquired the lock, it leaves alone the gauges that it has not raised, so that it does not hide the holder.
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
        let stored = stored.get(series).copied().unwrap_or(0.0);
        let included = included.get(series).copied().unwrap_or(0.0);
        let merged = if !is_gauge {
            value + (stored - included).max(0.0)
        } else if has_acquired || value != 0.0 || included != 0.0 {
            value
        } else {
            stored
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
