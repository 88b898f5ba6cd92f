//! Parses the response to `INFO`, including the identity and the uptime of the server process.
use std::time::Duration;

use lock_core::{BootTime, Clock, Error, ErrorKind, Result};

/// Lines of the form `field:value`. Hosted services omit some of the fields.
#[derive(Debug)]
pub(crate) struct Info(pub(crate) String);

impl Info {
    pub(crate) fn get(&self, field: &str) -> Option<&str> {
        self.0.lines().find_map(|line| line.trim_end().strip_prefix(field)?.strip_prefix(':'))
    }

    /// Returns the number of replicas.
    ///
    /// A backup with `redis-cli --rdb` is listed as a replica without a port, and is not counted.
    pub(crate) fn connected_replicas(&self) -> Option<u32> {
        let listed: u32 = self.get("connected_slaves")?.parse().ok()?;
        let backups = self.0.lines().filter(|line| line.starts_with("slave") && line.contains(",port=0,")).count();
        Some(listed.saturating_sub(backups.try_into().ok()?))
    }
}

/// One run of a server process, from startup to shutdown. A restart begins a new run.
#[derive(Clone, Debug)]
pub struct ServerRun {
    /// The `run_id` that `INFO` reports, which is unique to each run of each server.
    pub id: String,
    /// A lower bound on the uptime at `read_at`.
    uptime: Duration,
    read_at: BootTime,
    has_negative_uptime: bool,
}

/// The most by which a server can overstate its uptime, since it counts whole seconds of its wall clock.
const ROUNDING: Duration = Duration::from_secs(1);

impl ServerRun {
    /// Returns a lower bound on the server's current uptime.
    pub fn age(&self) -> Duration {
        self.uptime + Clock::system().now().since(self.read_at)
    }

    /// Returns whether the server's clock was set back to a time before the server started. If so, `age` counts from
    /// the moment when this connection read the uptime.
    #[doc(hidden)]
    pub fn has_negative_uptime(&self) -> bool {
        self.has_negative_uptime
    }

    /// Parses a response that has just arrived.
    pub(crate) fn read(info: &Info) -> Result<Self> {
        let seconds = info.get("uptime_in_seconds").and_then(|seconds| seconds.parse::<i64>().ok());
        let (Some(id), Some(seconds)) = (info.get("run_id"), seconds) else {
            let message = "INFO omits run_id or uptime_in_seconds; use Valkey, or Redis 6.0 or later";
            return Err(Error::new(ErrorKind::Unsupported, message));
        };
        let has_negative_uptime = seconds.is_negative();
        let uptime = Duration::from_secs(seconds.try_into().unwrap_or(0)).saturating_sub(ROUNDING);
        Ok(Self { id: id.to_owned(), uptime, read_at: Clock::system().now(), has_negative_uptime })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_uptime_is_never_overestimated() {
        let read = |info: &str| ServerRun::read(&Info(info.to_owned()));
        let run = read("# Server\r\nrun_id:abc\r\nuptime_in_seconds:61\r\n").unwrap();
        assert_eq!(run.id, "abc");
        assert!((60..70).contains(&run.age().as_secs()), "{:?}", run.age());
        assert!(read("run_id:abc\r\nuptime_in_seconds:0\r\n").unwrap().age() < Duration::from_secs(10));
        assert_eq!(read("run_id:abc\r\n").unwrap_err().kind(), ErrorKind::Unsupported);
    }
}
