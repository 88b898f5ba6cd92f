use std::time::Duration;

/// Moving averages of the time that a client's requests take.
#[derive(Default)]
pub(crate) struct Latency {
    read: Option<Duration>,
    write: Option<Duration>,
}

impl Latency {
    pub(crate) fn add_read(&mut self, sample: Duration) {
        self.read = Some(average(self.read, sample));
    }

    pub(crate) fn add_write(&mut self, sample: Duration) {
        self.write = Some(average(self.write, sample));
    }

    /// Returns the time for a read and a write. Before the first write, that counts as two reads.
    pub(crate) fn attempt_time(&self) -> Duration {
        let read = self.read.unwrap_or_default();
        read + self.write.unwrap_or(read * 2)
    }
}

/// A request that has waited for the end of an outage changes the result only a little.
fn average(old: Option<Duration>, sample: Duration) -> Duration {
    let Some(old) = old else { return sample };
    (old * 3 + sample.min(old * 4 + Duration::from_millis(10))) / 4
}
