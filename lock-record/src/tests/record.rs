//! What a store learns from a record.
use std::time::{Duration, SystemTime};

use super::{NOW, holder, ms, name, waiter};
use crate::queue::Queue;
use crate::{InvalidRecord, Kind, Record, ServerTime, Snapshot, Stored, WaitingWriter};

const QUARTER_HOUR: Duration = Duration::from_secs(900);

#[test]
fn a_record_is_retained_for_a_quarter_of_an_hour_after_its_last_use() {
    let uses: [fn(&mut Record); 5] = [
        |record| record.written = NOW,
        |record| record.highest = NOW.as_micros(),
        |record| record.holders.push(holder(ServerTime(0), NOW)),
        |record| record.waiter = Some(WaitingWriter { owner: String::new(), deadline: NOW }),
        |record| record.queue = Queue { waiters: vec![waiter(NOW + ms(1))], turn_ends: NOW },
    ];
    for last_use in uses {
        let mut record = Record::new(name("a"));
        last_use(&mut record);
        assert_eq!(record.retain_until(Kind::Lock), Some(NOW + QUARTER_HOUR), "{record:?}");
    }
}

#[test]
fn a_watermark_is_retained_for_as_long_as_it_is_set() {
    let mut record = Record::new(name("a"));
    record.written = NOW;
    assert_eq!(record.retain_until(Kind::Watermark), Some(NOW + QUARTER_HOUR));
    record.highest = 1;
    assert_eq!(record.retain_until(Kind::Watermark), None);
}

#[test]
fn an_unused_record_stores_no_optional_fields() {
    let expected = r#"{"format":1,"name":"a","nonce":"","written":0,"highest":0,"holders":[],"waiter":null}"#;
    assert_eq!(Record::new(name("a")).encode(), expected);
}

#[test]
fn the_error_for_a_damaged_record_names_its_kind() {
    let snapshot = Snapshot::new(NOW, Some(Stored::new((), Err(InvalidRecord::Damaged))));
    for (kind, start) in [(Kind::Lock, "the record of the lock "), (Kind::Watermark, "the record of the watermark ")] {
        let error = snapshot.record(&kind.key(&name("a"))).unwrap_err();
        assert!(error.to_string().starts_with(start), "{error}");
    }
}

#[test]
fn a_state_has_a_time_only_if_the_store_sets_it() {
    let stored = Stored::new((), Ok(Record::new(name("a"))));
    assert_eq!(stored.time(), None);
    assert_eq!(stored.with_time(NOW).time(), Some(NOW));
}

#[test]
fn a_server_time_converts_to_and_from_a_system_time() {
    let time = SystemTime::UNIX_EPOCH + ms(1500);
    assert_eq!(ServerTime::from(time), ServerTime::from_micros(1_500_000));
    assert_eq!(SystemTime::from(ServerTime::from_micros(1_500_000)), time);
    assert_eq!(ServerTime::from(SystemTime::UNIX_EPOCH - ms(1)), ServerTime::from_micros(0));
}
