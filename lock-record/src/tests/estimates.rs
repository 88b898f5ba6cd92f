//! How long an attempt takes, and how many waiters a record can then serve.
use super::ms;
use crate::latency::Latency;
use crate::queue::affordable_length;

#[test]
fn the_attempt_time_follows_reads_and_writes_but_not_an_outage() {
    let mut latency = Latency::default();
    latency.add_read(ms(10));
    assert_eq!(latency.attempt_time(), ms(30), "a write is estimated as two reads");
    latency.add_write(ms(100));
    assert_eq!(latency.attempt_time(), ms(110));
    latency.add_write(ms(200));
    assert_eq!(latency.attempt_time(), ms(135));
    latency.add_read(ms(60_000));
    assert_eq!(latency.attempt_time(), ms(145), "the outage counts as a read of 50 ms");
}

#[test]
fn frequently_writing_waiters_keep_a_record_busy_for_at_most_a_third_of_the_time() {
    for (interval, length) in [(749, 0), (750, 1), (4999, 6), (5000, usize::MAX)] {
        assert_eq!(affordable_length(ms(interval), ms(250)), length, "{interval} ms");
    }
}
