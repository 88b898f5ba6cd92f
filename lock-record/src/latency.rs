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

    /// Returns the time for a read and a write. Until a write has been measured, it is estimated as two reads.
    pub(crate) fn attempt_time(&self) -> Duration {
        let read = self.read.unwrap_or_default();
        read + self.write.unwrap_or(read * 2)
    }
}

/// Returns a moving average in which the new sample has a weight of one quarter.
fn average(old: Option<Duration>, sample: Duration) -> Duration {
    let Some(old) = old else { return sample };
    // The cap keeps a request that has waited through an outage from distorting the average.
    let max_sample = old * 4 + Duration::from_millis(10);
    (old * 3 + sample.min(max_sample)) / 4
}
