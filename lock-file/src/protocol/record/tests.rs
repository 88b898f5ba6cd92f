use std::time::{Duration, UNIX_EPOCH};

use lock_core::{BootTime, Claim, LockName};
use proptest::prelude::*;

use super::text_format::{HEADER, MAX_TEXT_BYTES, checksum, truncate};
use super::*;
use crate::liveness::clock_id::ClockId;
use crate::protocol::generation::Generation;

fn record(name: &str, label: Option<&str>) -> Record {
    let mut claim = Claim::new(LockName::new(name).unwrap(), Duration::from_secs(30));
    claim.about.label = label.map(ToOwned::to_owned);
    claim.about.since = UNIX_EPOCH + Duration::from_millis(1_700_000_000_123);
    let now = BootTime::from_boot(Duration::new(12, 345));
    let record = Record::free(&claim.name, Generation(7), Generation(8), ClockId::here().unwrap());
    record.with_grant(&claim, now, "file 7".parse().unwrap())
}

#[test]
fn a_record_survives_text() {
    let longest = "é".repeat(LockName::MAX_BYTES / 2);
    for (name, label) in [("a/b", None), ("%0A", Some("")), (&longest, Some("check 1\nheld 0\n\u{85}%"))] {
        let record = record(name, label);
        assert_eq!(Record::parse(record.to_text().as_bytes()), Ok(record));
    }
    let free = Record::free(&LockName::new("a").unwrap(), Generation(3), Generation(9), ClockId::here().unwrap());
    assert_eq!(Record::parse(free.to_text().as_bytes()), Ok(free));
}

#[test]
fn the_longest_record_can_be_read() {
    let mut record = record(&"\u{ffff}".repeat(LockName::MAX_BYTES / 3), Some(&"\u{ffff}".repeat(5000)));
    record.grant.as_mut().unwrap().about.host = "é".repeat(5000).into();
    let text = record.to_text();
    assert!(text.len() <= MAX_RECORD_BYTES, "{}", text.len());
    let read = Record::parse(text.as_bytes()).unwrap();
    assert_eq!(read.grant.unwrap().about.label.unwrap().len(), MAX_TEXT_BYTES - MAX_TEXT_BYTES % 3);
}

#[test]
fn one_digit_in_place_makes_it_free() {
    let record = record("a", Some("label"));
    let mut bytes = record.to_text().into_bytes();
    bytes[HELD_OFFSET..HELD_OFFSET + FREE.len()].copy_from_slice(FREE);
    let read = Record::parse(&bytes).unwrap();
    assert!(!read.grant.as_ref().unwrap().held);
    assert_eq!(read.grant.unwrap().owner, record.grant.unwrap().owner);
}

#[test]
fn names_reach_the_disk_before_tokens_that_are_not_reserved() {
    let here = ClockId::here().unwrap();
    let mut first = record("a", None);
    let next = first.successor(here);
    assert_eq!(
        (next.generation, next.reserved, next.needs_sync()),
        (Generation(8), Generation(8).last_reserved(), true)
    );
    // The client that linked `next` may have crashed before its sync.
    assert!(next.successor(here).needs_sync());

    first.reserved = Generation(8);
    first.is_confirmed = true;
    let second = first.successor(here);
    assert_eq!(
        (second.generation, second.reserved, second.is_confirmed, second.needs_sync()),
        (Generation(8), Generation(8), true, false)
    );
    assert!(second.successor(here).needs_sync());
    // Any reserved token may have been issued before a reboot.
    for is_confirmed in [false, true] {
        first.is_confirmed = is_confirmed;
        let next = first.successor(&ClockId { boot: "next".to_owned(), ..here.clone() });
        assert_eq!((next.generation, next.needs_sync()), (Generation(9), true));
    }
}

#[test]
fn records_of_earlier_versions_are_read() {
    let text = record("a", None).to_text();
    let lines =
        text.lines().filter(|line| !["lasts", "reserved", "life", "check"].iter().any(|key| line.starts_with(key)));
    let body: String = lines.map(|line| format!("{line}\n")).collect();
    let read = Record::parse(format!("{body}check {}\n", checksum(&body)).as_bytes()).unwrap();
    assert_eq!((read.reserved, read.is_confirmed), (read.generation, false));
    assert_eq!(read.grant.unwrap().life, None);
}

#[test]
fn a_record_cut_anywhere_is_no_record() {
    let bytes = record("a", Some("label")).to_text().into_bytes();
    for length in 0..bytes.len() {
        assert!(Record::parse(&bytes[..length]).is_err(), "{length}");
    }
}

#[test]
fn a_record_with_a_changed_byte_is_no_record() {
    let bytes = record("a", Some("label")).to_text().into_bytes();
    for at in (0..bytes.len()).filter(|at| ![HELD_OFFSET, CONFIRMED_OFFSET].contains(at)) {
        for byte in [0, b'0', b'1', b'\n', b' ', 0xff] {
            let mut changed = bytes.clone();
            changed[at] = byte;
            assert_eq!(Record::parse(&changed).is_ok(), changed == bytes, "byte {at} made {byte}");
        }
    }
}

#[test]
fn a_checksum_makes_no_record_of_other_text() {
    let text = record("a", None).to_text();
    let (body, _) = text.rsplit_once("check ").unwrap();
    let longer = format!("{body}more 1\n");
    let shorter = body[..body.len() - 1].to_owned();
    for body in
        ["", "\n", HEADER, &longer, &shorter, &body.replace("next 8", "next 7"), &body.replace("held 1", "held 2")]
    {
        let signed = format!("{body}check {}\n", checksum(body));
        assert!(Record::parse(signed.as_bytes()).is_err(), "{body:?}");
    }
}

proptest! {
    #[test]
    fn other_files_are_no_records(bytes: Vec<u8>) {
        prop_assert!(Record::parse(&bytes).is_err());
    }

    #[test]
    fn whatever_a_holder_says_of_itself_is_read_back(name in "\\PC{1,40}", label: Option<String>, host: String) {
        let mut record = record(&name, label.as_deref());
        let about = &mut record.grant.as_mut().unwrap().about;
        about.host = truncate(&host).to_owned().into();
        about.label = label.map(|label| truncate(&label).to_owned());
        prop_assert_eq!(Record::parse(record.to_text().as_bytes()), Ok(record));
    }
}
